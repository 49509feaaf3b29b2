//! Millions of messages pass through the table while one snapshot stays open, so Postgres keeps
//! their dead rows and index entries. Does that slow the service, a single run or `outbox status`?
//! And does the relay still find a message whose transaction was open all that time?

use std::time::{Duration, Instant};

use anyhow::Context;
use futures_util::future::try_join_all;
use outbox_tests::Function;
use serde_json::{Value, json};
use tokio_postgres::Client;

use super::Bench;
use crate::endpoint::Endpoint;
use crate::figures::{Latency, Results};
use crate::load::{self, Groups};
use crate::numbers::{count, median, two_digits};
use crate::programs::Programs;
use crate::rounds::Rounds;
use crate::traffic::Producers;

const DATABASE: &str = "pinned";
const PER_SECOND: u64 = 300;

/// Short, so that the endpoint hides little of the relay's own time.
const ENDPOINT_DELAY: Duration = Duration::from_millis(5);

/// Messages that are inserted and marked in one transaction.
const CHUNK: u64 = 25_000;

/// Messages that wait for a single run.
const SINGLE_RUN_MESSAGES: u64 = 30;

const TIMEOUT: Duration = Duration::from_mins(2);

struct Measured {
    before: Latency,
    /// With the snapshot open, and also a transaction that has enqueued a message.
    with_writer: Latency,
    /// After that transaction's commit.
    with_snapshot: Latency,
    /// Before and after.
    status_ms: [f64; 2],
    single_run_ms: [f64; 2],
    late_commit: Duration,
}

impl Measured {
    fn after(&self) -> Latency {
        self.with_writer.worse(self.with_snapshot)
    }
}

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let n = bench.size(3_000_000, 100_000);
    let head = [
        "groups",
        "latency before",
        "latency after",
        "single run, ms",
        "`outbox status`, ms",
        "late commit, ms",
    ];
    let mut results = Results::new("Many messages under one snapshot", &head);
    results.table.about = format!(
        "A snapshot stays open while {} small messages are inserted and marked as sent by SQL. Before and after that, `outbox relay` sends \
         {PER_SECOND} live messages a second to an endpoint that answers in {} ms. A latency is the median and the 99th \
         percentile, in milliseconds.",
        count(n as f64),
        ENDPOINT_DELAY.as_millis(),
    );
    let mut all = Vec::new();
    for groups in [Groups::None, Groups::THOUSAND, Groups::Each] {
        eprintln!("  {}", groups.key());
        let measured = Case::new(bench, groups).await?.measure(n, &mut results).await?;
        add_case(&mut results, groups, &measured);
        all.push(measured);
    }
    let worst = |figure: fn(&Measured) -> f64| all.iter().map(figure).fold(0.0, f64::max);
    results.figure("pinned_messages", n as f64);
    results.figure("pinned_p50_ratio", worst(|it| it.after().p50_ms / it.before.p50_ms));
    results.figure("pinned_p50_ms", worst(|it| it.after().p50_ms));
    results.figure("pinned_p99_ms", worst(|it| it.after().p99_ms));
    results.figure("pinned_status_ms", worst(|it| it.status_ms[1]));
    results.figure("pinned_single_run_ms", worst(|it| it.single_run_ms[1]));
    results.figure("late_commit_seconds", worst(|it| it.late_commit.as_secs_f64()));
    results.note(format!(
        "A second transaction enqueues a message at the start and commits only at the end. \"Late commit\" is the time from that \
         commit to the endpoint. A single run is a new relay function that finds {SINGLE_RUN_MESSAGES} messages, as after a timer or a wake."
    ));
    Ok(results)
}

fn add_case(results: &mut Results, groups: Groups, measured: &Measured) {
    let name = format!("pinned_{}", groups.key());
    let after = measured.after();
    results.latency(&name, after);
    results.latency(&format!("{name}_before"), measured.before);
    results.latency(&format!("{name}_with_writer"), measured.with_writer);
    results.latency(&format!("{name}_with_snapshot"), measured.with_snapshot);
    results.figure(&format!("{name}_p50_ratio"), after.p50_ms / measured.before.p50_ms);
    let mut row = vec![groups.label(), measured.before.cell(), after.cell()];
    for (figure, [before, after]) in
        [("single_run", measured.single_run_ms), ("status", measured.status_ms)]
    {
        results.figure(&format!("{name}_{figure}_before_ms"), before);
        results.figure(&format!("{name}_{figure}_ms"), after);
        row.push(format!("{} before, {} after", two_digits(before), two_digits(after)));
    }
    let late_seconds = measured.late_commit.as_secs_f64();
    results.figure(&format!("{name}_late_commit_seconds"), late_seconds);
    row.push(two_digits(late_seconds * 1e3));
    results.row(&row);
}

/// An outbox whose messages have one kind of groups.
struct Case<'a> {
    bench: &'a Bench,
    groups: Groups,
    client: Client,
    endpoint: Endpoint,
    programs: Programs,
}

impl<'a> Case<'a> {
    async fn new(bench: &'a Bench, groups: Groups) -> anyhow::Result<Self> {
        let client = bench.cluster.fresh(DATABASE).await?;
        load::define_enqueue(&client).await?;
        client.batch_execute(include_str!("pinned.sql")).await?;
        let endpoint = Endpoint::start(ENDPOINT_DELAY)?;
        let queue = endpoint.queue_for(groups);
        let programs = Programs::new(&bench.cluster.url(DATABASE), &endpoint, &queue);
        Ok(Self { bench, groups, client, endpoint, programs })
    }

    async fn measure(&self, n: u64, results: &mut Results) -> anyhow::Result<Measured> {
        let single_run_before = self.single_run_ms().await?;
        let service = self.programs.service()?;
        let before = self.live_latency("before", results).await?;
        let status_before = self.status_ms().await?;

        let snapshot = self.bench.cluster.hold_snapshot(DATABASE).await?;
        let writer = self.bench.cluster.client_of(DATABASE).await?;
        writer.batch_execute("BEGIN").await?;
        self.enqueue(&writer, 1).await?;
        self.insert_and_mark(n).await?;
        let with_writer = self.live_latency("with_writer", results).await?;
        let status_after = self.status_ms().await?;
        service.stop().await?;
        let single_run_after = self.single_run_ms().await?;

        let service = self.programs.service()?;
        // The late commit must meet a relay that is already past its first scan.
        self.enqueue(&self.client, 1).await?;
        self.wait_for(1).await?;
        // Behind an unmarked message of its group, the late one would get a new id at its commit.
        let unmarked = "SELECT dispatched_at IS NULL FROM outbox.message ORDER BY id DESC LIMIT 1";
        while self.client.query_one(unmarked, &[]).await?.get::<_, bool>(0) {
            tokio::time::sleep(ENDPOINT_DELAY).await;
        }
        let committed = Instant::now();
        writer.batch_execute("COMMIT").await?;
        self.wait_for(1).await.context("the late commit")?;
        let late_commit = committed.elapsed();
        let with_snapshot = self.live_latency("with_snapshot", results).await?;
        service.stop().await?;
        snapshot.batch_execute("COMMIT").await?;
        Ok(Measured {
            before,
            with_writer,
            with_snapshot,
            status_ms: [status_before, status_after],
            single_run_ms: [single_run_before, single_run_after],
            late_commit,
        })
    }

    async fn insert_and_mark(&self, n: u64) -> anyhow::Result<()> {
        let n_groups = match self.groups {
            Groups::None => None,
            Groups::InTurn(n_groups) => Some(n_groups.cast_signed()),
            Groups::Each => Some(0),
        };
        let half = async || {
            let client = self.bench.cluster.client_of(DATABASE).await?;
            for _ in 0..n / 2 / CHUNK {
                let sql = "SELECT bench_go_by($1, $2)";
                client.execute(sql, &[&CHUNK.cast_signed(), &n_groups]).await?;
            }
            anyhow::Ok(())
        };
        try_join_all([half(), half()]).await?;
        // Otherwise the bulk load is still being written out during the live traffic.
        Ok(self.client.batch_execute("CHECKPOINT").await?)
    }

    /// The first second doesn't count, because the relay may still be connecting.
    async fn live_latency(&self, phase: &str, results: &mut Results) -> anyhow::Result<Latency> {
        let seconds = 1 + self.bench.size(15, 2);
        let url = self.bench.cluster.url(DATABASE);
        let round = async || {
            let producers = Producers::connect(&url, PER_SECOND, self.groups).await?;
            let deliveries = producers.run(Instant::now(), seconds, &self.endpoint).await?;
            // Stragglers would be taken for messages of the next measurement.
            self.wait_for(deliveries.n_missing() as u64).await?;
            Ok(deliveries)
        };
        let rounds = Rounds::measure(1, round).await?;
        results.count_dropped(&format!("pinned_{}_{phase}", self.groups.key()), &rounds);
        Ok(rounds.counted()[0].latency(1..seconds))
    }

    /// The median of three invocations, each of a new process.
    async fn single_run_ms(&self) -> anyhow::Result<f64> {
        let mut times = Vec::new();
        for _ in 0..3 {
            self.enqueue(&self.client, SINGLE_RUN_MESSAGES).await?;
            let function = Function::start(self.programs.command("relay")?).await;
            let began = Instant::now();
            let report = function.invoke(&json!({}), TIMEOUT).await;
            times.push(began.elapsed().as_secs_f64() * 1e3);
            let report = report.map_err(|error| anyhow::anyhow!("a single run failed: {error}"))?;
            let sent_all = report["dispatched"] == SINGLE_RUN_MESSAGES;
            anyhow::ensure!(sent_all, "a single run left messages behind: {report}");
            self.wait_for(SINGLE_RUN_MESSAGES).await?;
        }
        Ok(median(times))
    }

    /// The median of three calls. Its verdict doesn't matter here, but it must reach one.
    async fn status_ms(&self) -> anyhow::Result<f64> {
        let mut times = Vec::new();
        for _ in 0..3 {
            let began = Instant::now();
            let output = self.programs.outbox(&["status", "--output", "json"]).await?;
            times.push(began.elapsed().as_secs_f64() * 1e3);
            let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            let errors = String::from_utf8_lossy(&output.stderr);
            anyhow::ensure!(status["healthy"].is_boolean(), "outbox status: {status} {errors}");
        }
        Ok(median(times))
    }

    async fn enqueue(&self, client: &Client, n: u64) -> anyhow::Result<()> {
        for number in 0..n {
            let (body, group) = (load::numbered_body(number), self.groups.of_message(number));
            client.execute("SELECT bench_enqueue($1, $2)", &[&body, &group]).await?;
        }
        Ok(())
    }

    async fn wait_for(&self, n: u64) -> anyhow::Result<()> {
        let n_arrived = self.endpoint.collect(n, Instant::now() + TIMEOUT).await.n_messages;
        anyhow::ensure!(n_arrived == n, "{n_arrived} of {n} messages arrived within {TIMEOUT:?}");
        Ok(())
    }
}
