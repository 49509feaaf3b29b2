//! Outages in which AWS answers each request, but fails all or most entries. They must use up no
//! attempts.
//!
//! Only light traffic is sent one message at a time. So these trials run beside the main campaign,
//! with a server of their own. A service and a lingering function each have an outbox there.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::ensure;
use outbox_store::Schema;
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Function, Process, program};
use serde_json::json;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::broker::accept_only;
use crate::cluster::{Cluster, MAIN};
use crate::switchover::{FUNCTION, OUTBOXES, SERVICE, enqueue, invoke_every_second, wait_for};

/// One counted attempt makes a message dead, and an outage lasts for several runs.
const SETTINGS: [(&str, &str); 3] = [
    ("OUTBOX_MAX_ATTEMPTS", "1"),
    ("OUTBOX_BACKOFF_MAX_MS", "2000"),
    ("OUTBOX_LINGER_SECONDS", "2"),
];

/// The code of each outage, and the percentage of the entries that it accepts.
const OUTAGES: [(&str, u32); 3] =
    [("InternalError", 0), ("InternalFailure", 10), ("ServiceUnavailable", 50)];

const MESSAGES_PER_OUTAGE: usize = 6;

pub(crate) async fn run(mut rng: fastrand::Rng) -> anyhow::Result<()> {
    let (cluster, endpoint) = (Cluster::start(&[MAIN]).await?, Endpoint::start());
    let mut client = cluster.superuser().await?;
    for schema in OUTBOXES {
        outbox_store::migrate(&mut client, &Schema::new(schema)?).await?;
    }

    let relay = |name: &str, arguments: &[&str], schema: &str, target: String| {
        let mut command = program(name);
        command.args(arguments).env("OUTBOX_SCHEMA", schema).envs(SETTINGS).envs([
            ("OUTBOX_DATABASE_URL", cluster.url("postgres", cluster.port, MAIN)),
            ("OUTBOX_DESTINATIONS", json!({ "orders": target }).to_string()),
            ("AWS_ENDPOINT_URL", endpoint.url().to_owned()),
        ]);
        command
    };
    let _service =
        Process::start(relay("outbox", &["relay"], SERVICE, endpoint.topic_arn("orders")));
    let function =
        Function::start(relay("relay", &[], FUNCTION, endpoint.queue_url("orders"))).await;

    let outages = async {
        for (code, accepted_percent) in OUTAGES {
            outage(&client, &endpoint, code, accepted_percent, &mut rng).await?;
        }
        println!("no outage that failed entries has used up an attempt");
        Ok(())
    };
    tokio::select! {
        ended = Box::pin(outages) => ended,
        () = invoke_every_second(&function) => unreachable!("it never ends"),
    }
}

async fn outage(
    client: &Client,
    endpoint: &Endpoint,
    code: &'static str,
    accepted_percent: u32,
    rng: &mut fastrand::Rng,
) -> anyhow::Result<()> {
    let waiting = "dispatched_at IS NULL AND dead_at IS NULL";
    enqueue_in_each(client).await?;
    wait_for("the messages before an outage", || has_none(client, waiting)).await?;

    let luck = Mutex::new(rng.fork());
    endpoint.answer_always(move |request| {
        let mut luck = luck.lock().unwrap_or_else(PoisonError::into_inner);
        accept_only(accepted_percent, request, code, &mut luck)
    });
    for _ in 0..MESSAGES_PER_OUTAGE {
        enqueue_in_each(client).await?;
        sleep(Duration::from_millis(rng.u64(500..2_000))).await;
    }
    let untried = "dispatched_at IS NULL AND last_error_code IS NULL";
    wait_for("each message to fail", || has_none(client, untried)).await?;

    endpoint.answer_always(|_| Answer::Accept);
    wait_for("the messages after an outage", || has_none(client, waiting)).await?;
    ensure!(has_none(client, "dead_at IS NOT NULL").await?, "messages died in an outage: {code}");
    Ok(())
}

async fn enqueue_in_each(client: &Client) -> anyhow::Result<()> {
    for schema in OUTBOXES {
        enqueue(client, schema).await?;
    }
    Ok(())
}

/// Whether no message of either outbox meets the condition.
async fn has_none(client: &Client, condition: &str) -> anyhow::Result<bool> {
    let queries = OUTBOXES.map(|schema| format!("SELECT FROM {schema}.message WHERE {condition}"));
    Ok(client.query(&queries.join(" UNION ALL "), &[]).await?.is_empty())
}
