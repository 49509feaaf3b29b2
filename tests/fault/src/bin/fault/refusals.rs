//! Periods in which the database admits no new session, while the open ones keep working.
//!
//! The main campaign's relays are killed too often to keep a connection. So these trials run beside
//! it, with a server of their own. A service and a function each have an outbox there.

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use outbox_store::Schema;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Function, Process, program};
use serde_json::json;
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;

use crate::cluster::{Cluster, MAIN};
use crate::switchover::{
    FUNCTION, OUTBOXES, SERVICE, enqueue, invoke_every_second, is_sent, wait_for,
};
use crate::world::World;

/// Longer than a connection's life.
const REFUSAL_TIME: Duration = Duration::from_secs(35);

struct Trials<'a> {
    client: Client,
    endpoint: Endpoint,
    relays: [&'a Process; 2],
}

/// Refuses sessions once in each way, and then repeats until the load stops.
pub(crate) async fn run(world: Arc<World>) -> anyhow::Result<()> {
    let (cluster, endpoint) = (Cluster::start(&[MAIN]).await?, Endpoint::start());
    let mut client = cluster.superuser().await?;
    for schema in OUTBOXES {
        outbox_store::migrate(&mut client, &Schema::new(schema)?).await?;
    }
    let relay = |name: &str, arguments: &[&str], schema: &str| {
        let mut command = program(name);
        command.args(arguments).env("OUTBOX_SCHEMA", schema).envs([
            ("OUTBOX_DATABASE_URL", cluster.url("relay", cluster.port, MAIN)),
            ("OUTBOX_DESTINATIONS", json!({ "orders": endpoint.queue_url("orders") }).to_string()),
            ("AWS_ENDPOINT_URL", endpoint.url().to_owned()),
        ]);
        command
    };
    let service = Process::start(relay("outbox", &["relay"], SERVICE));
    let function = Function::start(relay("relay", &[], FUNCTION)).await;
    let trials = Trials { client, endpoint, relays: [&service, &function.process] };
    let refusing = async {
        trials.each_kind().await?;
        while let Some(tried) = world.stop_load.run_until_cancelled(trials.each_kind()).await {
            tried?;
        }
        Ok(())
    };
    tokio::select! {
        ended = Box::pin(refusing) => ended,
        () = invoke_every_second(&function) => unreachable!("it never ends"),
    }
}

impl Trials<'_> {
    async fn each_kind(&self) -> anyhow::Result<()> {
        let limit = |n: i32| format!("ALTER DATABASE {MAIN} CONNECTION LIMIT {n}");
        self.refuse_sessions(&limit(0), &limit(-1)).await?;
        self.refuse_sessions("ALTER ROLE relay NOLOGIN", "ALTER ROLE relay LOGIN").await
    }

    async fn refuse_sessions(&self, begin: &str, end: &str) -> anyhow::Result<()> {
        self.send("a message before sessions are refused").await?;
        let log_lengths = self.relays.map(|it| it.output().len());
        let have_logged = async |text: &str| {
            let mut logs = self.relays.iter().zip(log_lengths);
            Ok(logs.all(|(relay, from)| relay.output()[from..].contains(text)))
        };
        self.client.batch_execute(begin).await?;
        let until = Instant::now() + REFUSAL_TIME;
        while Instant::now() < until {
            sleep(Duration::from_secs(1)).await;
            self.send("a message while no session is admitted").await?;
        }
        wait_for("both relays to warn", || have_logged("could not renew")).await?;
        self.client.batch_execute(end).await?;
        wait_for("both relays to reconnect", || have_logged("renewed the database")).await
    }

    async fn send(&self, what: &str) -> anyhow::Result<()> {
        for schema in OUTBOXES {
            let id = enqueue(&self.client, schema).await?;
            wait_for(what, || is_sent(&self.client, schema, &id)).await?;
            let accepted = self.endpoint.accepted();
            ensure!(accepted.iter().any(|it| it.message_id() == id), "{what} never arrived");
        }
        Ok(())
    }
}
