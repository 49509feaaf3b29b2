//! Damages the bookmark at random under an open snapshot. Every message must still go out.
//!
//! The trials run beside a phase, with their own server, relays and endpoint. So the damage can't
//! explain a violation in that phase, and the phase's faults can't repair the bookmark by chance.

pub(crate) mod verdict;

use std::collections::HashSet;
use std::time::{Duration, Instant};

use anyhow::ensure;
use fastrand::Rng;
use outbox_store::Schema;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Function, Process, program};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio_postgres::{Client, Row};
use tokio_util::sync::CancellationToken;

use crate::cluster::{Cluster, MAIN};
use crate::{bookmark, summary};
use verdict::{Enqueued, Verdict};

/// The cases of `fault.damage` in `damage/schema.sql`.
const KINDS: [&str; 10] = [
    "bounds_raised",
    "bounds_emptied",
    "bounds_junk",
    "one_bound_junk",
    "next_id_ahead",
    "transactions_forgotten",
    "notes_deleted",
    "notes_truncated",
    "late_below_changed",
    "late_below_lowered_briefly",
];

/// A relay has this long to send everything after the damage.
const SEND_TIMEOUT: Duration = Duration::from_mins(10);

const PAUSE: Duration = Duration::from_millis(300);

struct Trials {
    cluster: Cluster,
    client: Client,
    endpoint: Endpoint,
    /// The ids of the messages that any damage has hidden.
    hidden: HashSet<String>,
    counts: Value,
}

enum Relay {
    Service(Process),
    Function(Function),
}

/// Tries every kind in random order, again and again until the load stops. Returns figures for the
/// summary.
pub(crate) async fn run(mut rng: Rng, stop_load: CancellationToken) -> anyhow::Result<Value> {
    let mut trials = Trials::start().await?;
    let snapshot = trials.cluster.superuser().await?;
    snapshot.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await?;
    trials.sql("CALL fault.slow_scans_down()").await?;
    trials.client.execute("SELECT setseed($1)", &[&rng.f64()]).await?;
    let mut kinds = Vec::new();
    while !stop_load.is_cancelled() && trials.n_waiting().await? == 0 {
        if kinds.is_empty() {
            kinds.extend(KINDS);
        }
        let kind = kinds.swap_remove(rng.usize(..kinds.len()));
        trials.try_one(kind, &mut rng, &stop_load).await?;
    }
    let (verdict, n_stuck) = (trials.judge().await?, trials.n_waiting().await?);
    // This fails if the snapshot has not lasted.
    snapshot.batch_execute("COMMIT").await?;
    let figures = json!({
        "lost_after_damage": verdict.lost,
        "stuck_after_damage": n_stuck,
        "surplus_after_damage": verdict.surplus,
        "reordered_after_damage": verdict.reordered,
        "damage": { "hidden": trials.hidden.len(), "hidden_and_overtaken": verdict.hidden_and_overtaken },
    });
    summary::add(&mut trials.counts, figures);
    Ok(trials.counts)
}

impl Trials {
    async fn start() -> anyhow::Result<Self> {
        let cluster = Cluster::start(&[MAIN]).await?;
        let mut client = cluster.superuser().await?;
        outbox_store::migrate(&mut client, &Schema::default()).await?;
        client.batch_execute(include_str!("damage/schema.sql")).await?;
        let (endpoint, hidden) = (Endpoint::start(), HashSet::new());
        Ok(Self { cluster, client, endpoint, hidden, counts: Value::Null })
    }

    async fn try_one(
        &mut self,
        kind: &str,
        rng: &mut Rng,
        stop_load: &CancellationToken,
    ) -> anyhow::Result<()> {
        // A relay checks the table in its first run. Let that pass, so that the damage must be
        // found by a later check.
        self.move_bookmark().await?;
        let relay = self.start_relay(rng.bool()).await;
        self.sql("SELECT outbox.enqueue('orders', 'first', '1')").await?;
        self.drain(&relay).await?;
        if stop_load.is_cancelled() {
            return Ok(());
        }

        self.operate("pause").await?;
        self.sql("SELECT pg_advisory_lock(fault.bookmark_lock())").await?;
        // A late commit makes queries read the messages after it again, which undoes several kinds
        // of damage.
        let has_late_commit = kind == "transactions_forgotten" || rng.u8(..4) == 0;
        self.enqueue_everywhere(has_late_commit).await?;
        ensure!(self.hidden_now().await?.is_empty(), "the bookmark hid messages before the damage");
        self.sql(&format!("CALL fault.damage('{kind}')")).await?;
        let hidden = self.hidden_now().await?;
        self.sql("SELECT pg_advisory_unlock(fault.bookmark_lock())").await?;
        self.operate("resume").await?;

        let seconds = self.drain(&relay).await?.as_secs();
        if self.n_waiting().await? > 0 {
            println!("messages still wait {seconds} s after the damage {kind}");
        }
        let n_errors = bookmark::n_errors(&relay.process().output());
        let figures = json!({
            "damage": { "trials": 1, "errors_logged": n_errors },
            "hidden_by_damage": { kind: hidden.len() },
        });
        summary::add(&mut self.counts, figures);
        let longest = &mut self.counts["damage"]["longest_wait_seconds"];
        *longest = json!(longest.as_u64().max(Some(seconds)));
        self.hidden.extend(hidden);
        Ok(())
    }

    /// Puts messages into the places that `sql/schema/bookmark.sql` lists.
    async fn enqueue_everywhere(&self, has_late_commit: bool) -> anyhow::Result<()> {
        self.sql("CALL fault.enqueue('g')").await?;
        self.move_bookmark().await?;
        if has_late_commit {
            let late = self.cluster.superuser().await?;
            late.batch_execute("BEGIN; CALL fault.enqueue('late')").await?;
            self.move_bookmark().await?;
            late.batch_execute("COMMIT").await?;
        }
        self.sql("CALL fault.reschedule('moved', '1 hour')").await?;
        self.sql("CALL fault.enqueue('g'); CALL fault.enqueue('new')").await
    }

    /// Starts or moves the bookmark as a relay does. Clearing earlier damage may take a few calls.
    async fn move_bookmark(&self) -> anyhow::Result<()> {
        for _ in 0..20 {
            if self.client.query_one("SELECT outbox.prepare_bookmark(true)", &[]).await?.get(0) {
                return self.sql("SELECT outbox.move_bookmark()").await;
            }
            tokio::time::sleep(PAUSE).await;
        }
        anyhow::bail!("no bookmark starts, although scans are slow")
    }

    async fn start_relay(&self, is_function: bool) -> Relay {
        if is_function {
            return Relay::Function(Function::start(self.command("relay", "relay")).await);
        }
        let mut command = self.command("outbox", "relay");
        command.arg("relay");
        Relay::Service(Process::start(command))
    }

    /// Runs the relay until all messages are sent or the timeout passes. Returns how long that
    /// took.
    async fn drain(&self, relay: &Relay) -> anyhow::Result<Duration> {
        let began = Instant::now();
        while self.n_waiting().await? > 0 && began.elapsed() < SEND_TIMEOUT {
            if let Relay::Function(function) = relay {
                // A run may fail on the damage, as long as a later one sends the messages.
                function.try_invoke(&json!({}), Duration::from_mins(1)).await;
            }
            let process = relay.process();
            ensure!(!process.has_ended(), "a relay ended after damage: {}", process.output());
            tokio::time::sleep(PAUSE).await;
        }
        Ok(began.elapsed())
    }

    async fn operate(&self, verb: &str) -> anyhow::Result<()> {
        let mut command = self.command("outbox", "operator");
        let output =
            command.args([verb, "orders", "--reason", "a fault campaign"]).output().await?;
        ensure!(output.status.success(), "{verb}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    fn command(&self, name: &str, login: &str) -> Command {
        let orders = json!({ "target": self.endpoint.queue_url("orders"), "ordered_groups": true });
        let destinations = json!({ "orders": orders });
        let mut command = program(name);
        command.envs([
            ("OUTBOX_DATABASE_URL", self.cluster.url(login, self.cluster.port, MAIN)),
            ("OUTBOX_DESTINATIONS", destinations.to_string()),
            ("AWS_ENDPOINT_URL", self.endpoint.url().to_owned()),
        ]);
        command
    }

    async fn judge(&self) -> anyhow::Result<Verdict> {
        let sql = "SELECT message_id::text, payload, message_group FROM outbox.message ORDER BY id";
        let message = |row: &Row| Enqueued {
            id: row.get(0),
            body: row.get(1),
            group: row.get(2),
            was_hidden: self.hidden.contains(row.get::<_, &str>(0)),
        };
        let enqueued: Vec<_> = self.client.query(sql, &[]).await?.iter().map(message).collect();
        let accepted = self.endpoint.accepted();
        let accepted: Vec<_> = accepted.iter().map(|it| (it.message_id(), &*it.body)).collect();
        Ok(verdict::judge(&enqueued, &accepted))
    }

    async fn hidden_now(&self) -> anyhow::Result<Vec<String>> {
        Ok(self.client.query_one("SELECT fault.hidden()", &[]).await?.get(0))
    }

    async fn n_waiting(&self) -> anyhow::Result<i64> {
        let sql = "SELECT count(*) FROM outbox.message WHERE dispatched_at IS NULL";
        Ok(self.client.query_one(sql, &[]).await?.get(0))
    }

    async fn sql(&self, sql: &str) -> anyhow::Result<()> {
        Ok(self.client.batch_execute(sql).await?)
    }
}

impl Relay {
    fn process(&self) -> &Process {
        match self {
            Self::Service(process) => process,
            Self::Function(function) => &function.process,
        }
    }
}
