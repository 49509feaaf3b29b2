//! Runs transactions with Postgres's own load generator.

use std::path::PathBuf;

use anyhow::Context;
use outbox_tests::postgres::program;
use tokio::process::Command;
use uuid::Uuid;

/// The file of a transaction. It is removed when dropped.
pub(crate) struct Script(PathBuf);

impl Script {
    pub(crate) fn new(text: &str) -> anyhow::Result<Self> {
        let path = std::env::temp_dir().join(format!("outbox-bench-{}.sql", Uuid::new_v4()));
        std::fs::write(&path, text)?;
        Ok(Self(path))
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        _ = std::fs::remove_file(&self.0);
    }
}

/// What pgbench printed.
pub(crate) struct Report(String);

impl Report {
    pub(crate) fn per_second(&self) -> anyhow::Result<f64> {
        let rest = self.0.lines().find_map(|line| line.strip_prefix("tps = "));
        let tps = rest.and_then(|rest| rest.split_whitespace().next());
        Ok(tps.context("pgbench reported no rate")?.parse()?)
    }

    /// The average microseconds of each script, if there were several.
    pub(crate) fn micros_of_scripts(&self) -> Vec<f64> {
        let millis = self.0.lines().filter_map(|line| line.strip_prefix(" - latency average = "));
        millis.filter_map(|it| Some(it.strip_suffix(" ms")?.parse::<f64>().ok()? * 1e3)).collect()
    }
}

pub(crate) fn command() -> Command {
    Command::new(program("pgbench"))
}

pub(crate) fn command_on_first_core() -> Command {
    let mut command = Command::new("taskset");
    command.args(["--cpu-list", "0", &program("pgbench")]);
    command
}

/// Runs a mix of the scripts on the database.
pub(crate) async fn run(
    pgbench: &mut Command,
    scripts: &[Script],
    url: &str,
) -> anyhow::Result<Report> {
    for script in scripts {
        pgbench.arg("--file").arg(&script.0);
    }
    let output = pgbench.args(["--no-vacuum", url]).kill_on_drop(true).output().await;
    let output = output.context("could not start pgbench")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "pgbench: {errors}");
    Ok(Report(String::from_utf8(output.stdout)?))
}
