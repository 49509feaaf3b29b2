//! Loses the doorbell's rings, and freezes and kills a sleeping relay. Every message must still go
//! out, once and in order.
//!
//! The main campaign's relays are too busy to sleep. So these trials run beside it, with a server,
//! a relay and an endpoint of their own.

use anyhow::ensure;
use outbox_store::Schema;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Process, program};
use serde_json::{Value, json};
use tokio_postgres::{Client, Row};
use tokio_util::sync::CancellationToken;

use crate::cluster::{Cluster, MAIN};
use crate::damage::verdict::{self, Enqueued, Verdict};
use crate::summary;
use crate::switchover::wait_for;

/// The session that keeps producers ringing.
const SLEEPER: &str =
    "FROM pg_locks WHERE locktype = 'advisory' AND classid = 715200001 AND mode = 'ExclusiveLock'";

const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', '1'),
                              outbox.enqueue('orders', 't', '2', message_group => 'g')";

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    RingRolledBack,
    ListenerEnded,
    SleeperFrozen,
    SleeperKilled,
}

impl Kind {
    pub(crate) const ALL: [Self; 4] =
        [Self::RingRolledBack, Self::SleeperKilled, Self::SleeperFrozen, Self::ListenerEnded];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::RingRolledBack => "ring_rolled_back",
            Self::ListenerEnded => "listener_ended",
            Self::SleeperFrozen => "sleeper_frozen",
            Self::SleeperKilled => "sleeper_killed",
        }
    }
}

struct Trials {
    cluster: Cluster,
    client: Client,
    endpoint: Endpoint,
}

/// Tries every kind once, and then again until the load stops. Returns how often each was tried.
pub(crate) async fn run(stop_load: CancellationToken) -> anyhow::Result<Value> {
    let cluster = Cluster::start(&[MAIN]).await?;
    let mut client = cluster.superuser().await?;
    outbox_store::migrate(&mut client, &Schema::default()).await?;
    let trials = Trials { cluster, client, endpoint: Endpoint::start() };
    let (mut relay, mut counts) = (trials.start_relay(), Value::Null);
    for (number, kind) in Kind::ALL.into_iter().cycle().enumerate() {
        if number >= Kind::ALL.len() && stop_load.is_cancelled() {
            break;
        }
        trials.wait_for_sleepers("the relay to sleep", 1).await?;
        trials.enqueue().await?;
        trials.wait_until_sent("messages that rang").await?;
        trials.try_one(kind, &mut relay).await?;
        trials.wait_until_sent(&format!("messages after {}", kind.name())).await?;
        summary::add(&mut counts, json!({ kind.name(): 1 }));
    }
    let verdict = trials.judge().await?;
    ensure!(verdict == Verdict::default(), "{verdict:?}");
    Ok(counts)
}

impl Trials {
    /// Injects the fault, and commits messages whose ring the relay doesn't get.
    async fn try_one(&self, kind: Kind, relay: &mut Process) -> anyhow::Result<()> {
        match kind {
            Kind::RingRolledBack => {
                let ringing = self.cluster.superuser().await?;
                ringing.batch_execute(&format!("BEGIN; {ENQUEUE}")).await?;
                self.enqueue().await?;
                ringing.batch_execute("ROLLBACK").await?;
            }
            Kind::ListenerEnded => {
                self.client
                    .batch_execute(&format!("SELECT pg_terminate_backend(pid) {SLEEPER}"))
                    .await?;
                self.enqueue().await?;
            }
            Kind::SleeperFrozen => {
                relay.freeze();
                self.enqueue().await?;
                self.wait_for_sleepers("a frozen relay to lose the doorbell", 0).await?;
                self.enqueue().await?;
                relay.thaw();
            }
            Kind::SleeperKilled => {
                relay.kill().await;
                self.enqueue().await?;
                self.wait_for_sleepers("a killed relay to lose the doorbell", 0).await?;
                *relay = self.start_relay();
            }
        }
        Ok(())
    }

    fn start_relay(&self) -> Process {
        let orders = json!({ "target": self.endpoint.queue_url("orders"), "ordered_groups": true });
        let destinations = json!({ "orders": orders });
        let mut command = program("outbox");
        command.arg("relay").envs([
            ("OUTBOX_DATABASE_URL", self.cluster.url("relay", self.cluster.port, MAIN)),
            ("OUTBOX_DESTINATIONS", destinations.to_string()),
            ("AWS_ENDPOINT_URL", self.endpoint.url().to_owned()),
        ]);
        Process::start(command)
    }

    async fn enqueue(&self) -> anyhow::Result<()> {
        Ok(self.client.batch_execute(ENQUEUE).await?)
    }

    async fn wait_for_sleepers(&self, what: &str, n: i64) -> anyhow::Result<()> {
        wait_for(what, || async { Ok(self.count(SLEEPER).await? == n) }).await
    }

    async fn wait_until_sent(&self, what: &str) -> anyhow::Result<()> {
        let waiting = "FROM outbox.message WHERE dispatched_at IS NULL";
        wait_for(what, || async { Ok(self.count(waiting).await? == 0) }).await
    }

    async fn count(&self, from: &str) -> anyhow::Result<i64> {
        Ok(self.client.query_one(&format!("SELECT count(*) {from}"), &[]).await?.get(0))
    }

    async fn judge(&self) -> anyhow::Result<Verdict> {
        let sql = "SELECT message_id::text, payload, message_group FROM outbox.message ORDER BY id";
        let message = |row: &Row| Enqueued {
            id: row.get(0),
            body: row.get(1),
            group: row.get(2),
            was_hidden: false,
        };
        let enqueued: Vec<_> = self.client.query(sql, &[]).await?.iter().map(message).collect();
        let accepted = self.endpoint.accepted();
        let accepted: Vec<_> = accepted.iter().map(|it| (it.message_id(), &*it.body)).collect();
        Ok(verdict::judge(&enqueued, &accepted))
    }
}
