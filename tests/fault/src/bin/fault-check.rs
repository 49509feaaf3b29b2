//! Checks the history of a fault campaign: `fault-check DIRECTORY`.

#![allow(clippy::print_stdout, reason = "a command-line tool")]

use std::path::PathBuf;
use std::process::ExitCode;

use outbox_fault::{check, history};

fn main() -> anyhow::Result<ExitCode> {
    let directory = std::env::args_os().nth(1).map(PathBuf::from);
    let directory = directory.ok_or_else(|| {
        anyhow::anyhow!("which directory? Such as fault-check target/fault/history")
    })?;
    let findings = check::check(&history::read(&directory)?)?;
    println!("{}", serde_json::to_string_pretty(&findings)?);
    Ok(if findings.is_clean() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
