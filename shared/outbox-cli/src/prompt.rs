//! Asking for confirmation on the terminal.

use std::io::{self, IsTerminal, Write};

use outbox_ops::Failure;

/// Whether there is a terminal to ask at.
pub(crate) fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Any answer but a yes counts as no.
pub(crate) fn ask(question: &str) -> Result<bool, Failure> {
    let cannot_ask = |error| Failure::problem(format!("cannot ask for confirmation: {error}"));
    let mut answer = String::new();
    write!(io::stderr(), "{question} [y/N] ").map_err(cannot_ask)?;
    io::stdin().read_line(&mut answer).map_err(cannot_ask)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}
