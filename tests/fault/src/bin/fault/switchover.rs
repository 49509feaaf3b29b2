//! Switchovers behind one host name: a standby is promoted, and the name moves to it. Open
//! connections stay where they are.
//!
//! Only an idle relay can be left behind, and the main campaign's relays are never idle. So these
//! trials run beside it, with servers of their own. A service and a function each have an outbox
//! there, so that neither can do the other's work.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use outbox_store::Schema;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::proxy::Proxy;
use outbox_tests::{Function, Process, program};
use serde_json::json;
use tokio::process::Command;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::cluster::{Cluster, MAIN};
use crate::health::{BETWEEN_STATUSES, check_readyz, check_status};
use crate::log::{flag, now};
use crate::world::World;

/// The schemas of the two outboxes, and their names in the history.
pub(crate) const SERVICE: &str = "of_service";
pub(crate) const FUNCTION: &str = "of_function";
pub(crate) const OUTBOXES: [&str; 2] = [SERVICE, FUNCTION];

/// How long the host name still points to the read-only database. The checker requires `/readyz` to
/// fail sooner.
const NAME_LAGS_BY: Duration = Duration::from_secs(25);

/// Longer than any of the checker's limits.
const TIMEOUT: Duration = Duration::from_secs(75);

const PAUSE: Duration = Duration::from_millis(500);

/// What becomes of the old database.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    ReadOnly,
    Writable,
}

impl Kind {
    const ALL: [Self; 2] = [Self::ReadOnly, Self::Writable];

    fn name(self) -> &'static str {
        match self {
            Self::ReadOnly => "read_only",
            Self::Writable => "writable",
        }
    }
}

struct Trials<'a> {
    world: &'a World,
    /// Stands for the host name.
    name: Proxy,
    /// The port of the server that producers write to.
    writer: AtomicU16,
    endpoint: Endpoint,
}

/// Makes a switchover of each kind, and then more until the load stops.
pub(crate) async fn run(world: Arc<World>) -> anyhow::Result<()> {
    let first = Cluster::start(&[MAIN]).await?;
    let mut client = first.superuser().await?;
    for schema in OUTBOXES {
        outbox_store::migrate(&mut client, &Schema::new(schema)?).await?;
    }
    let trials = Trials {
        world: &world,
        name: Proxy::to(address_of(&first)).await,
        writer: AtomicU16::new(first.port),
        endpoint: Endpoint::start(),
    };
    let function = Function::start(trials.relay("relay", FUNCTION)).await;
    let mut command = trials.relay("outbox", SERVICE);
    command.args(["relay", "--listen", "127.0.0.1:0"]);
    let service = Process::start(command);
    let listening = || service.logged("serving /metrics, /livez and /readyz");
    wait_for("the service to listen", || async { Ok(listening().is_some()) }).await?;
    let logged = listening().unwrap_or_default();
    let address = logged["address"].as_str().context("the service logs its address")?;
    tokio::select! {
        ended = Box::pin(trials.switch_again_and_again(first, address)) => ended,
        () = trials.watch_status() => unreachable!("it never ends"),
        () = trials.watch_readyz(address) => unreachable!("it never ends"),
        () = invoke_every_second(&function) => unreachable!("it never ends"),
    }
}

impl Trials<'_> {
    async fn switch_again_and_again(&self, mut old: Cluster, service: &str) -> anyhow::Result<()> {
        for (number, kind) in Kind::ALL.into_iter().cycle().enumerate() {
            let new = old.standby().await?;
            let switch = Box::pin(self.switch(&old, &new, kind, service));
            let has_followed = if number < Kind::ALL.len() {
                switch.await?
            } else {
                self.world.stop_load.run_until_cancelled(switch).await.unwrap_or(Ok(false))?
            };
            if !has_followed {
                break;
            }
            old = new;
        }
        Ok(())
    }

    /// Returns whether both relays have followed.
    async fn switch(
        &self,
        old: &Cluster,
        new: &Cluster,
        kind: Kind,
        service: &str,
    ) -> anyhow::Result<bool> {
        let (in_old, in_new) = (old.superuser().await?, new.superuser().await?);
        for schema in OUTBOXES {
            let id = enqueue(&in_old, schema).await?;
            wait_for("a message before the switchover", || is_sent(&in_old, schema, &id)).await?;
        }
        let is_ready = || async { Ok(check_readyz(self.world, SERVICE, service).await) };
        wait_for("the service to be ready", is_ready).await?;

        if kind == Kind::ReadOnly {
            in_old.batch_execute("ALTER SYSTEM SET default_transaction_read_only = on").await?;
            let end_sessions = "SELECT pg_reload_conf();
                                SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'relay'";
            in_old.batch_execute(end_sessions).await?;
        }
        let demoted_at = now();
        promote(&in_old, &in_new).await?;
        self.writer.store(new.port, Ordering::Relaxed);
        let ids = [enqueue(&in_new, SERVICE).await?, enqueue(&in_new, FUNCTION).await?];
        let committed_at = now();
        if kind == Kind::ReadOnly {
            sleep(NAME_LAGS_BY).await;
            self.world.log.read_only(&[&SERVICE, &demoted_at, &now()]);
        }
        let moved_at = now();
        self.name.lead_to(address_of(new));

        let (of_service, of_function) = tokio::try_join!(
            self.await_arrival(&in_new, SERVICE, &ids[0], moved_at),
            self.await_arrival(&in_new, FUNCTION, &ids[1], moved_at)
        )?;
        for (schema, (unsent_at, has_arrived)) in OUTBOXES.iter().zip([of_service, of_function]) {
            let (kind, has_arrived) = (kind.name(), flag(has_arrived));
            let log = &self.world.log;
            log.switchover(&[schema, &kind, &committed_at, &moved_at, &unsent_at, &has_arrived]);
        }
        Ok(of_service.1 && of_function.1)
    }

    /// Returns when the message was last seen unsent, and whether it has arrived.
    async fn await_arrival(
        &self,
        client: &Client,
        schema: &str,
        id: &str,
        mut unsent_at: i64,
    ) -> anyhow::Result<(i64, bool)> {
        // Count pauses instead of elapsed time, so that a suspended machine doesn't cause a
        // timeout.
        for _ in 0..TIMEOUT.as_millis() / PAUSE.as_millis() {
            let asked_at = now();
            if is_sent(client, schema, id).await? {
                let accepted = self.endpoint.accepted();
                return Ok((unsent_at, accepted.iter().any(|it| it.message_id() == id)));
            }
            unsent_at = asked_at;
            sleep(PAUSE).await;
        }
        Ok((unsent_at, false))
    }

    /// Polls the writer, because the status of a read-only database is always unhealthy.
    async fn watch_status(&self) {
        for schema in OUTBOXES.into_iter().cycle() {
            let port = self.writer.load(Ordering::Relaxed);
            let url = self.world.cluster.url("operator", port, MAIN);
            check_status(self.world, schema, &url, schema).await;
            sleep(BETWEEN_STATUSES).await;
        }
    }

    async fn watch_readyz(&self, service: &str) {
        loop {
            check_readyz(self.world, SERVICE, service).await;
            sleep(PAUSE).await;
        }
    }

    /// In a phase with sources, the relay serves its outbox as a source.
    fn relay(&self, name: &str, schema: &str) -> Command {
        let destinations = json!({ "orders": self.endpoint.queue_url("orders") });
        let mut command = program(name);
        command.envs([
            ("OUTBOX_DATABASE_URL", self.world.cluster.url("relay", self.name.port, MAIN)),
            ("OUTBOX_DESTINATIONS", destinations.to_string()),
            ("AWS_ENDPOINT_URL", self.endpoint.url().to_owned()),
        ]);
        if self.world.has_sources {
            let sources = json!([{ "name": "shop", "schema": schema }]).to_string();
            command.envs([("OUTBOX_SOURCES", &*sources), ("OUTBOX_SWEEP_SECONDS", "1")]);
        } else {
            command.env("OUTBOX_SCHEMA", schema);
        }
        command
    }
}

pub(crate) async fn invoke_every_second(function: &Function) {
    loop {
        function.try_invoke(&json!({}), Duration::from_mins(1)).await;
        sleep(Duration::from_secs(1)).await;
    }
}

/// Lets the standby catch up first.
async fn promote(old: &Client, standby: &Client) -> anyhow::Result<()> {
    let end: String = old.query_one("SELECT pg_current_wal_flush_lsn()::text", &[]).await?.get(0);
    let sql = "SELECT pg_last_wal_replay_lsn() >= $1::text::pg_lsn";
    let has_all = || async { Ok(standby.query_one(sql, &[&end]).await?.get(0)) };
    wait_for("the standby to catch up", has_all).await?;
    let is_promoted: bool = standby.query_one("SELECT pg_promote()", &[]).await?.get(0);
    ensure!(is_promoted, "the standby was not promoted");
    Ok(())
}

/// Returns the message id.
pub(crate) async fn enqueue(client: &Client, schema: &str) -> anyhow::Result<String> {
    let id = uuid::Uuid::new_v4().to_string();
    let sql = format!("SELECT {schema}.enqueue('orders', 't', '1', message_id => '{id}')");
    client.batch_execute(&sql).await?;
    Ok(id)
}

pub(crate) async fn is_sent(client: &Client, schema: &str, id: &str) -> anyhow::Result<bool> {
    let sql =
        format!("SELECT dispatched_at IS NOT NULL FROM {schema}.message WHERE message_id = '{id}'");
    Ok(client.query_one(&sql, &[]).await?.get(0))
}

pub(crate) async fn wait_for<F>(what: &str, is_done: impl Fn() -> F) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<bool>>,
{
    let began = Instant::now();
    while !is_done().await? {
        ensure!(began.elapsed() < TIMEOUT, "waited {TIMEOUT:?} for {what}");
        sleep(PAUSE).await;
    }
    Ok(())
}

fn address_of(server: &Cluster) -> String {
    format!("127.0.0.1:{}", server.port)
}
