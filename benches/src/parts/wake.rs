//! How soon a woken relay delivers, with the real template on an emulator.
//! `tests/e2e/wake_bench.py` measures it.

use std::collections::BTreeMap;
use std::process::Stdio;

use anyhow::Context;
use tokio::process::Command;

use super::Bench;
use crate::figures::{Results, count};

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let figures = measure(bench.quick).await?;
    let mut results = Results::new("A relay that is woken", &["", "woken", "kept running"]);
    for (name, &value) in &figures {
        results.figure(&format!("wake_{name}"), value);
    }
    for (label, woken, lingering) in [
        ("From commit to queue, median", "p50", "linger_p50"),
        ("From commit to queue, 99th percentile", "p99", "linger_p99"),
        ("Burst: a producer's commit, 99th percentile", "producer_p99", "producer_linger_p99"),
    ] {
        let [over, under] = [woken, lingering].map(|name| figures[&format!("{name}_ms")]);
        let ratio = over / under;
        results.figure(&format!("wake_{woken}_vs_linger"), ratio);
        let [over, under] = [over, under].map(|ms| format!("{ms:.1} ms"));
        results.row(&[label.to_owned(), over, under]);
    }
    let whole = |name: &str| count(figures[name]);
    let scheduled =
        format!("A message scheduled {} s ahead is late by", whole("scheduled_ahead_seconds"));
    for (label, name, unit) in [
        ("Burst: most relays at once", "burst_relays_max", ""),
        ("Burst: from the last commit until all are sent", "burst_drain_ms", " ms"),
        (scheduled.as_str(), "scheduled_late_ms", " ms"),
        ("A retry is late by", "retry_late_ms", " ms"),
    ] {
        results.row(&[label.to_owned(), whole(name) + unit, String::new()]);
    }
    let alone = figures["producer_alone_p99_ms"];
    results.figure("wake_producer_added_p99_ms", figures["producer_p99_ms"] - alone);
    results.figure("wake_producer_wakes_only_p99_ms", figures["producer_wakes_only_p99_ms"]);
    "The template on the MiniStack emulator, with whole cores and no TLS. AWS adds its own polling."
        .clone_into(&mut results.about);
    results.note(format!(
        "The burst is {} commits a second for {} s.",
        whole("burst_commits_per_second"),
        whole("burst_seconds"),
    ));
    Ok(results)
}

/// Deploys the functions that were built beside this program.
async fn measure(quick: bool) -> anyhow::Result<BTreeMap<String, f64>> {
    let this = std::env::current_exe()?;
    let mut command = Command::new("tests/e2e/run");
    command.arg("wake").arg(this.parent().context("this program has no folder")?);
    command.args(quick.then_some("--quick")).stdout(Stdio::piped());
    let child = command.spawn().context("could not start tests/e2e/run from this directory")?;
    let output = child.wait_with_output().await?;
    anyhow::ensure!(output.status.success(), "tests/e2e/run ended with {}", output.status);
    let text = String::from_utf8(output.stdout)?;
    Ok(serde_json::from_str(text.lines().last().context("tests/e2e/run printed no figures")?)?)
}
