//! A replay and an erasure in a large table. How soon do they begin, how much memory do they take,
//! and do live messages wait for them?

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::Context;
use tokio_postgres::Client;

use super::Bench;
use crate::cluster::number;
use crate::endpoint::{Endpoint, LIKE_SQS};
use crate::figures::{Latency, Results, count};
use crate::load::{self, Groups};
use crate::process::peak_rss_mib;
use crate::programs::Programs;
use crate::traffic::Producers;

const DATABASE: &str = "replay";
const LIVE_PER_SECOND: u64 = 300;
const REPLAY_PER_SECOND: u64 = 1_000;

/// A command of `outbox` that ran beside live traffic.
#[derive(Default)]
struct CommandRun {
    /// From its start until it had changed a message.
    began_after: Option<Duration>,
    took: Duration,
    peak_mib: f64,
}

struct Case {
    url: String,
    client: Client,
    endpoint: Endpoint,
    programs: Programs,
}

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let (n, n_replayed) = (bench.size(10_000_000, 1_000_000), bench.size(100_000, 10_000));
    let seconds = bench.size(45, 8);
    let case = Case::new(bench, n, n_replayed).await?;
    let service = case.programs.service()?;
    case.live(seconds).await?; // A warm-up.
    let usual = case.live(seconds).await?;
    let replay =
        case.beside_live(seconds + n_replayed / REPLAY_PER_SECOND, case.replay(n_replayed));
    let replay = replay.await.context("the replay")?;
    case.check_copies(n_replayed).await?;
    let erasure = case.beside_live(seconds, case.erase(n)).await.context("the erasure")?;
    service.stop().await?;

    let head = ["", "begins after, s", "takes, s", "memory, MiB", "live latency"];
    let mut results = Results::new("A replay and an erasure", &head);
    results.about = format!(
        "The table has {} sent messages in 1,000 groups. `outbox relay` sends {LIVE_PER_SECOND} live messages a second in the same \
         groups, to an endpoint that answers in {} ms.",
        count(n as f64),
        LIKE_SQS.as_millis(),
    );
    results.row(&["Neither".to_owned(), String::new(), String::new(), String::new(), usual.cell()]);
    results.latency("replay_usual", usual);
    let rate = count(REPLAY_PER_SECOND as f64);
    let replayed = format!("Replay of {} at {rate} a second", count(n_replayed as f64));
    for (key, label, (ran, live)) in
        [("replay", replayed, replay), ("erase", "Erasure of one group".to_owned(), erasure)]
    {
        let begins = ran.began_after.context("it changed no message")?.as_secs_f64();
        let takes = ran.took.as_secs_f64();
        results.row(&[
            label,
            format!("{begins:.1}"),
            count(takes),
            count(ran.peak_mib),
            live.cell(),
        ]);
        results.figure(&format!("{key}_begins_seconds"), begins);
        results.figure(&format!("{key}_seconds"), takes);
        results.figure(&format!("{key}_peak_mib"), ran.peak_mib);
        results.figure(&format!("{key}_live_p99_ratio"), live.p99_ms / usual.p99_ms);
    }
    results.note(
        "The replay selects by type and time. It is killed half-way and run again. An erasure searches the whole table, and so does a replay without `--since`.",
    );
    Ok(results)
}

impl Case {
    async fn new(bench: &Bench, n: u64, n_replayed: u64) -> anyhow::Result<Self> {
        let client = bench.cluster.fresh(DATABASE).await?;
        load::define_enqueue(&client).await?;
        let sizes = format!("SET bench.messages = {n}; SET bench.replayed = {n_replayed}");
        for sql in [&sizes, include_str!("replay.sql"), "VACUUM (ANALYZE)", "CHECKPOINT"] {
            client.batch_execute(sql).await?;
        }
        let (url, endpoint) = (bench.cluster.url(DATABASE), Endpoint::start(LIKE_SQS)?);
        let programs = Programs::new(&url, &endpoint, &endpoint.fifo_queue_url());
        Ok(Self { url, client, endpoint, programs })
    }

    /// The first second doesn't count, because the producers are still connecting.
    async fn live(&self, seconds: u64) -> anyhow::Result<Latency> {
        let producers = Producers::connect(&self.url, LIVE_PER_SECOND, Groups::THOUSAND).await?;
        Ok(producers.run(Instant::now(), seconds, &self.endpoint).await?.latency(1..seconds))
    }

    /// Also returns the latency of the live messages that were due while the command ran.
    async fn beside_live(
        &self,
        seconds: u64,
        command: impl Future<Output = anyhow::Result<CommandRun>>,
    ) -> anyhow::Result<(CommandRun, Latency)> {
        let producers = Producers::connect(&self.url, LIVE_PER_SECOND, Groups::THOUSAND).await?;
        let (deliveries, ran) =
            tokio::try_join!(producers.run(Instant::now(), seconds, &self.endpoint), async {
                tokio::time::sleep(Duration::from_secs(1)).await;
                command.await
            })?;
        anyhow::ensure!(deliveries.n_missing() == 0, "live messages are missing");
        let end = 2 + ran.took.as_secs();
        anyhow::ensure!(end <= seconds, "it took {:?}, longer than the live traffic", ran.took);
        Ok((ran, deliveries.latency(1..end)))
    }

    /// The messages of the type `wrong` are three and a half days old.
    async fn replay(&self, n_replayed: u64) -> anyhow::Result<CommandRun> {
        let args = format!(
            "replay --type wrong --since 85h --until 80h --ids new --rate {REPLAY_PER_SECOND} --reason bench --yes"
        );
        let first = self.watch(&args, Some(n_replayed / 2)).await?;
        let second = self.watch(&args, None).await?;
        let peak_mib = first.peak_mib.max(second.peak_mib);
        Ok(CommandRun { took: first.took + second.took, peak_mib, ..first })
    }

    async fn erase(&self, n: u64) -> anyhow::Result<CommandRun> {
        let ran = self.watch("erase --group left --reason bench --yes", None).await?;
        anyhow::ensure!(self.n_changed("erase").await? >= n / 1_000, "it missed messages");
        Ok(ran)
    }

    /// Runs a command to its end, or kills it once it has changed `kill_at` messages.
    async fn watch(&self, args: &str, kill_at: Option<u64>) -> anyhow::Result<CommandRun> {
        let action = args.split(' ').next().unwrap_or_default();
        let mut command = self.programs.command("outbox")?;
        command.args(args.split(' ')).stdin(Stdio::null()).stdout(Stdio::null());
        let (started, mut ran) = (Instant::now(), CommandRun::default());
        let mut child = command.spawn()?;
        let id = child.id().context("it has no process id")?.to_string();
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            // A process that has just ended reports no memory.
            ran.peak_mib = peak_rss_mib(&id).unwrap_or(ran.peak_mib);
            ran.took = started.elapsed();
            let (ended, n_changed) = (child.try_wait()?, self.n_changed(action).await?);
            if n_changed > 0 {
                ran.began_after.get_or_insert(ran.took);
            }
            if let Some(status) = ended {
                anyhow::ensure!(status.success() && kill_at.is_none(), "it ended with {status}");
                return Ok(ran);
            }
            if kill_at.is_some_and(|kill_at| n_changed >= kill_at) {
                child.kill().await?;
                return Ok(ran);
            }
        }
    }

    async fn n_changed(&self, action: &str) -> anyhow::Result<u64> {
        let sql = "SELECT coalesce(sum(n_messages), 0)::bigint FROM outbox.audit WHERE action = $1";
        Ok(self.client.query_one(sql, &[&action]).await?.get::<_, i64>(0).unsigned_abs())
    }

    async fn check_copies(&self, n_replayed: u64) -> anyhow::Result<()> {
        for counted in
            ["count(*)", "count(DISTINCT payload) FILTER (WHERE dispatched_at IS NOT NULL)"]
        {
            let sql = format!(
                "SELECT ({counted})::float8 FROM outbox.message WHERE replay_id IS NOT NULL"
            );
            let n_copies = number(&self.client, &sql).await? as u64;
            anyhow::ensure!(n_copies == n_replayed, "{counted} of the copies is {n_copies}");
        }
        Ok(())
    }
}
