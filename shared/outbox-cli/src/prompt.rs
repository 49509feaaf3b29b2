//! The terminal's part of a command: asking for confirmation, and showing progress.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use outbox_ops::Failure;

use crate::output::plain_lines;

/// Whether there is a terminal to ask at.
pub(crate) fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Any answer but a yes counts as no.
pub(crate) fn ask(question: &str) -> Result<bool, Failure> {
    let cannot_ask = |error| Failure::problem(format!("cannot ask for confirmation: {error}"));
    let mut answer = String::new();
    write!(io::stderr(), "{} [y/N] ", plain_lines(question)).map_err(cannot_ask)?;
    io::stdin().read_line(&mut answer).map_err(cannot_ask)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

/// A spinner with a message, for work whose size is unknown. It shows on a terminal only, and
/// disappears when it is dropped.
pub(crate) fn progress_line() -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {wide_msg}").expect("it is well formed");
    let progress =
        ProgressBar::new_spinner().with_style(style).with_finish(ProgressFinish::AndClear);
    progress.enable_steady_tick(Duration::from_millis(200));
    progress
}
