//! Runs a worker as a process of its own.

use std::path::Path;

use anyhow::Context;
use tokio::process::Command;

use crate::worker::Figures;

/// Runs a worker of this program, or of another build, and returns its figures.
pub(crate) async fn worker(program: Option<&Path>, args: &[String]) -> anyhow::Result<Figures> {
    let mut command = Command::new(program.unwrap_or(&std::env::current_exe()?));
    let output = command.arg("worker").args(args).kill_on_drop(true).output().await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(
        output.status.success(),
        "worker {args:?} ended with {}: {errors}",
        output.status
    );
    serde_json::from_slice(&output.stdout).with_context(|| format!("figures of worker {args:?}"))
}
