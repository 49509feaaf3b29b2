//! The parts that are measured, as processes of their own.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::worker::Figures;

/// Runs a worker of this program, or of another build, and returns its figures.
pub(crate) async fn worker(program: Option<&Path>, args: &[String]) -> anyhow::Result<Figures> {
    let mut command = program.map_or_else(|| itself(&[]), Command::new);
    let output = command.arg("worker").args(args).kill_on_drop(true).output().await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(
        output.status.success(),
        "worker {args:?} ended with {}: {errors}",
        output.status
    );
    serde_json::from_slice(&output.stdout).with_context(|| format!("figures of worker {args:?}"))
}

/// What a peer tells of itself.
#[derive(Debug, Deserialize)]
pub(crate) struct Peer {
    pub(crate) name: String,
    pub(crate) settings: String,
    pub(crate) messages: u64,
    pub(crate) seconds: f64,
    pub(crate) cpu_seconds: f64,
    pub(crate) peak_rss_mib: f64,
}

/// Runs a peer on an empty database.
pub(crate) async fn peer(
    program: &[&str],
    database: &str,
    queue: &str,
    n_messages: u64,
) -> anyhow::Result<Peer> {
    let (first, rest) = program.split_first().context("a program")?;
    let arguments = [database.to_owned(), queue.to_owned(), n_messages.to_string()];
    let mut command = Command::new(first);
    command.args(rest).args(arguments).kill_on_drop(true);
    let output = tokio::time::timeout(PEER_ENDS_WITHIN, command.output()).await;
    let output = output.with_context(|| format!("{program:?} took too long"))??;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{program:?} ended with {}: {errors}", output.status);
    serde_json::from_slice(&output.stdout).with_context(|| format!("figures of {program:?}"))
}

const PEER_ENDS_WITHIN: Duration = Duration::from_mins(5);

/// A null endpoint; it ends when dropped.
pub(crate) struct Endpoint {
    pub(crate) url: String,
    _process: Child,
}

impl Endpoint {
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let mut process = itself(&["null"]).stdout(Stdio::piped()).spawn()?;
        let stdout = process.stdout.take().context("standard output is piped")?;
        let url = BufReader::new(stdout).lines().next_line().await?;
        Ok(Self { url: url.context("the null endpoint ended")?, _process: process })
    }

    pub(crate) fn queue_url(&self) -> String {
        format!("{}/000000000000/bench", self.url)
    }
}

fn itself(args: &[&str]) -> Command {
    let program = std::env::current_exe().expect("a program knows its file");
    let mut command = Command::new(program);
    command.args(args).kill_on_drop(true);
    command
}
