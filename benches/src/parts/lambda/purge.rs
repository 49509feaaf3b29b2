//! The traffic that the purge function keeps up with, under Lambda's conditions.

use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use outbox_tests::endpoint::Answer;
use outbox_tests::tls::TlsProxy;
use outbox_tests::{Function, ScriptedS3};
use serde_json::json;

use super::stack::{Tls, cpu_share};
use crate::figures::Results;
use crate::link::Link;
use crate::numbers::{count, two_digits};
use crate::parts::Bench;
use crate::parts::enqueue::webhook;
use crate::process::{cpu_seconds_of, main_thread_cpu_seconds};
use crate::programs::Programs;

/// The template's timeout and memory, and the memory that `--setup` gives.
const TIMEOUT: Duration = Duration::from_mins(15);
const DEFAULT_MB: u32 = 128;
const SETUP_MB: u32 = 1_769;

/// Assumed for an object of a few megabytes.
const LIKE_S3: Duration = Duration::from_millis(200);

const DATABASE: &str = "purge";

/// With this many different payloads, none repeats within gzip's window.
const N_PAYLOADS: usize = 200;

struct Case {
    label: &'static str,
    bytes: i32,
    is_archived: bool,
    /// About as many messages as fill an object.
    n_messages: u64,
}

const CASES: [Case; 4] = [
    Case { label: "1.2 kB, no archive", bytes: 1_200, is_archived: false, n_messages: 10_000 },
    Case { label: "300 bytes, archived", bytes: 300, is_archived: true, n_messages: 10_000 },
    Case { label: "1.2 kB, archived", bytes: 1_200, is_archived: true, n_messages: 10_000 },
    Case { label: "10 kB, archived", bytes: 10_000, is_archived: true, n_messages: 1_600 },
];

struct Capacity {
    /// The messages a second that an hourly purge keeps up with.
    hourly: f64,
    cpu_us_per_message: f64,
    cpu_share: f64,
}

impl Capacity {
    fn cell(&self) -> String {
        format!("{} ({:.0}%)", two_digits(self.hourly), 100.0 * self.cpu_share)
    }
}

pub(in crate::parts) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let tls = Tls::install(&bench.cluster).await?;
    let mut results = Results::new("The purge job's capacity", &["messages a second"]);
    let columns = [(DEFAULT_MB, "hourly"), (SETUP_MB, "hourly"), (SETUP_MB, "daily (`pausing`)")];
    results.table.head.extend(columns.map(|(mb, when)| format!("{} MB, {when}", count(mb.into()))));
    results.table.about = format!(
        "The traffic that the purge keeps up with in the same model, scaled from a short run to \
         its {} minutes. S3 answers in {} ms. The table is in memory, so a slow disk can \
         [set a lower limit](../operating/archive.md#capacity).",
        TIMEOUT.as_secs() / 60,
        LIKE_S3.as_millis(),
    );

    for case in &CASES {
        let n = bench.size(case.n_messages, case.n_messages / 10);
        let small = Box::pin(measure(bench, &tls, case, DEFAULT_MB, n)).await?;
        let large = Box::pin(measure(bench, &tls, case, SETUP_MB, 3 * n)).await?;
        results.row(&[
            case.label.to_owned(),
            small.cell(),
            large.cell(),
            two_digits(large.hourly / 24.0),
        ]);

        let work = if case.is_archived { "archived" } else { "deleted" };
        for (mb, capacity) in [(DEFAULT_MB, small), (SETUP_MB, large)] {
            let name = format!("purge_{mb}_{work}_{}", case.bytes);
            results.figure(&format!("{name}_per_second"), capacity.hourly);
            results.figure(&format!("{name}_cpu_us"), capacity.cpu_us_per_message);
        }
    }
    results.note("The brackets give the share of its CPU that the function used.");
    Ok(results)
}

async fn measure(
    bench: &Bench,
    tls: &Tls,
    case: &Case,
    memory_mb: u32,
    n_messages: u64,
) -> anyhow::Result<Capacity> {
    fill(bench, n_messages.try_into()?, case.bytes).await?;
    let s3 = ScriptedS3::start();
    s3.answer_next((0..100).map(|_| Answer::Accept.after(LIKE_S3)));
    let https = TlsProxy::to(s3.url(), &tls.certificate).await;
    let (database, aws) = (Link::to(bench.cluster.port).await?, Link::to(https.port).await?);

    let url = format!("postgres://postgres@127.0.0.1:{}/{DATABASE}", database.port);
    let programs = Programs::new(&url, &bench.endpoint, &bench.endpoint.queue_url());
    let mut command = programs.command("../lambda/purge/bootstrap")?;
    tls.connect(&mut command, &url, &format!("https://127.0.0.1:{}", aws.port));
    command.env("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", memory_mb.to_string());
    command.envs(case.is_archived.then_some(("OUTBOX_ARCHIVE", "s3://archive/outbox")));
    let function = Function::start(command).await;
    let process = function.process.id().to_string();

    let cpu_at_start = main_thread_cpu_seconds(&process)?;
    let began = Instant::now();
    let answer = function.invoke_throttled(&json!({}), TIMEOUT).await;
    let took = began.elapsed();
    let report = answer
        .with_context(|| format!("the purge crashed or timed out: {}", function.process.output()))?
        .map_err(|it| anyhow!("the purge failed: {it}"))?;
    let n_archived = if case.is_archived { n_messages } else { 0 };
    ensure!(
        report["purged"] == n_messages && report["archived"] == n_archived,
        "expected {n_messages} messages: {report}"
    );

    let cpu_in_run = main_thread_cpu_seconds(&process)? - cpu_at_start;
    Ok(Capacity {
        hourly: n_messages as f64 * TIMEOUT.div_duration_f64(took) / 3_600.0,
        cpu_us_per_message: cpu_seconds_of(&process)? * 1e6 / n_messages as f64,
        cpu_share: cpu_share(cpu_in_run, took, memory_mb),
    })
}

async fn fill(bench: &Bench, n_messages: i32, bytes: i32) -> anyhow::Result<()> {
    let client = bench.cluster.fresh(DATABASE).await?;
    let payloads: Vec<String> = (0..N_PAYLOADS).map(|_| webhook().to_string()).collect();
    client.execute(include_str!("purge.sql"), &[&n_messages, &payloads, &bytes]).await?;
    Ok(client.batch_execute("VACUUM ANALYZE outbox.message").await?)
}
