//! The relay function's start-up time, zip size, peak memory and idle cost.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use outbox_tests::Function;
use tokio::process::Command;

use super::Bench;
use crate::cluster::number;
use crate::figures::{Results, count, median};
use crate::programs::{Programs, sibling_program};
use crate::{load, process};

const FUNCTIONS: [&str; 3] = ["relay", "purge", "admin"];

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let n = 100_000;
    let client = bench.cluster.fresh("drain").await?;
    load::fill(&client, n).await?;

    let mut starts = Vec::new();
    for _ in 0..bench.size(15, 5) {
        let begun = Instant::now();
        let function = Function::start(function(bench)?).await;
        starts.push(begun.elapsed().as_secs_f64() * 1e3);
        drop(function);
    }
    let function = Function::start(function(bench)?).await;
    let id = function.process.id().to_string();
    let at_rest = process::peak_rss_mib(&id)?;
    let answer = function.invoke(&serde_json::json!({}), Duration::from_mins(5)).await;
    let report = answer.map_err(|error| anyhow::anyhow!("the drain failed: {error}"))?;
    anyhow::ensure!(report["dispatched"] == n, "not all messages were sent: {report}");
    let peak = process::peak_rss_mib(&id)?;

    let large_peak_mib = large_peak_mib(bench).await?;
    let idle = idle_ms_a_second(bench).await?;

    let mut results = Results::new("Start-up, memory and idle cost", &["", ""]);
    let start = median(starts);
    let (largest, of) = largest_zip()?;
    let drain = format!("Peak memory while it sends {} messages", count(n as f64));
    for (label, value) in [
        ("Start of the relay function, until it is ready for an event", format!("{start:.0} ms")),
        ("Memory at rest", format!("{at_rest:.0} MiB")),
        (drain.as_str(), format!("{peak:.0} MiB")),
        (
            "Peak memory with 500 messages of 1 MiB, in a function of 128 MB",
            format!("{large_peak_mib:.0} MiB"),
        ),
        ("Largest zip of the three functions", format!("{largest:.1} MiB")),
        (
            "Time in SQL statements while a relay polls an empty outbox",
            format!("{idle:.1} ms a second"),
        ),
    ] {
        results.row(&[label.to_owned(), value]);
    }
    results.figure("cold_start_ms", start);
    results.figure("drain_peak_rss_mib", peak);
    results.figure("large_peak_rss_mib", large_peak_mib);
    results.figure("zip_mib_max", largest);
    results.figure("idle_database_ms_a_second", idle);
    results.note(of);
    Ok(results)
}

/// The time in which Postgres plans and runs the statements of an idle service.
async fn idle_ms_a_second(bench: &Bench) -> anyhow::Result<f64> {
    let client = bench.cluster.fresh("drain").await?;
    client.batch_execute("ALTER DATABASE drain SET pg_stat_statements.track_planning = on").await?;
    let service = programs(bench).service()?;
    tokio::time::sleep(Duration::from_secs(2)).await;
    client.batch_execute("SELECT pg_stat_statements_reset()").await?;
    let seconds = bench.size(20, 5);
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    let total = "SELECT sum(total_exec_time + total_plan_time) FROM pg_stat_statements
                 WHERE query NOT LIKE '%pg_stat_statements%'";
    let total_ms = number(&client, total).await?;
    service.stop().await?;
    Ok(total_ms / seconds as f64)
}

/// The peak memory of a 128 MB function that sends a full batch of maximum-size messages.
async fn large_peak_mib(bench: &Bench) -> anyhow::Result<f64> {
    let client = bench.cluster.fresh("drain").await?;
    let payload = "repeat('0123456789', 104800)";
    let insert = format!(
        "INSERT INTO outbox.message (destination, message_type, payload)
         SELECT '{}', 'bench.made.v1', {payload} FROM generate_series(1, 500)",
        load::DESTINATION,
    );
    client.batch_execute(&insert).await?;
    let mut command = function(bench)?;
    command.env("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "128");
    let function = Function::start(command).await;
    let answer = function.invoke(&serde_json::json!({}), Duration::from_mins(5)).await;
    let report = answer.map_err(|error| anyhow::anyhow!("large messages failed: {error}"))?;
    anyhow::ensure!(report["dispatched"] == 500, "not all messages were sent: {report}");
    process::peak_rss_mib(&function.process.id().to_string())
}

fn programs(bench: &Bench) -> Programs {
    Programs::new(&bench.cluster.url("drain"), &bench.endpoint, &bench.endpoint.queue_url())
}

fn function(bench: &Bench) -> anyhow::Result<Command> {
    programs(bench).command("relay")
}

/// The largest zip's size in MiB, and a note on its origin. Without zips from `make package`, it
/// compresses this build's larger programs.
fn largest_zip() -> anyhow::Result<(f64, String)> {
    let zips = std::fs::read_dir("target/package").into_iter().flatten().flatten();
    let is_zip = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "zip");
    let packaged: Vec<PathBuf> = zips.map(|entry| entry.path()).filter(is_zip).collect();
    let mib = |bytes: u64| bytes as f64 / 1024.0 / 1024.0;
    if !packaged.is_empty() {
        let sizes = packaged.iter().map(|path| Ok(std::fs::metadata(path)?.len()));
        let largest = sizes.collect::<std::io::Result<Vec<_>>>()?.into_iter().max();
        return Ok((mib(largest.unwrap_or(0)), "The zips are those of `make package`.".to_owned()));
    }
    let mut largest = 0;
    for name in FUNCTIONS {
        largest = largest.max(deflated(&sibling_program(name)?)?);
    }
    let of = "The zip size is that of this build, stripped and deflated. The zips of `make package` are smaller.";
    Ok((mib(largest), of.to_owned()))
}

/// Bytes of a program without its debug information, deflated as in a zip.
fn deflated(program: &Path) -> anyhow::Result<u64> {
    let stripped = std::env::temp_dir().join(format!("outbox-bench-{}", std::process::id()));
    let strip =
        std::process::Command::new("strip").arg("-o").args([&stripped, program]).status()?;
    anyhow::ensure!(strip.success(), "strip {} failed", program.display());
    let bytes = std::fs::read(&stripped)?;
    std::fs::remove_file(&stripped)?;
    let mut encoder = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::best());
    encoder.write_all(&bytes)?;
    Ok(encoder.finish()?.len() as u64)
}
