//! Connections to AWS die while the relay function is frozen. Its next run must send every message
//! at the first attempt, and open no breaker.
//!
//! The campaign's other relays would hide a lost run. So these trials have their own server.

use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use outbox_store::Schema;
use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use outbox_tests::proxy::{Loss, Proxy};
use outbox_tests::{ClockShift, Function, program};
use serde_json::json;
use tokio_postgres::Client;

use crate::cluster::{Cluster, MAIN};

/// More connections than the SDK's retries could use up.
const CONNECTIONS: usize = 8;

const LONG: Duration = Duration::from_secs(4);

const HARM: &str = "SELECT (SELECT count(*) FROM outbox.message WHERE dispatched_at IS NULL),
                           (SELECT count(*) FROM outbox.message WHERE attempts > 1),
                           (SELECT count(breaker_opened_at) FROM outbox.destination)";

#[derive(Clone, Copy, Debug)]
enum Freeze {
    Long,
    /// The monotonic clock stands still.
    LongByTheWallClock,
    /// Too short to detect with any clock.
    Short,
}

struct Trial {
    client: Client,
    endpoint: Endpoint,
    proxy: Proxy,
    clock: ClockShift,
    function: Function,
}

pub(crate) async fn run() -> anyhow::Result<()> {
    let cluster = Cluster::start(&[MAIN]).await?;
    outbox_store::migrate(&mut cluster.superuser().await?, &Schema::default()).await?;
    for loss in [Loss::Reset, Loss::Silence] {
        for freeze in [Freeze::Long, Freeze::LongByTheWallClock, Freeze::Short] {
            let tried = Trial::new(&cluster).await?.run(freeze, loss).await;
            tried.with_context(|| format!("{freeze:?}, {loss:?}"))?;
        }
    }
    println!("no connection that died in a freeze has cost a run");
    Ok(())
}

impl Trial {
    async fn new(cluster: &Cluster) -> anyhow::Result<Self> {
        let (endpoint, clock) = (Endpoint::start(), ClockShift::build().await);
        let proxy = Proxy::to(endpoint.url().trim_start_matches("http://").to_owned()).await;
        let mut command = program("relay");
        clock.shift(&mut command, 0);
        command.envs([
            ("OUTBOX_DATABASE_URL", cluster.url("postgres", cluster.port, MAIN)),
            ("OUTBOX_DESTINATIONS", json!({ "orders": endpoint.queue_url("orders") }).to_string()),
            ("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{}", proxy.port)),
        ]);
        let (client, function) = (cluster.superuser().await?, Function::start(command).await);
        Ok(Self { client, endpoint, proxy, clock, function })
    }

    async fn run(&self, freeze: Freeze, loss: Loss) -> anyhow::Result<()> {
        self.open_connections().await?;
        self.function.process.freeze();
        self.proxy.lose(loss);
        match freeze {
            Freeze::Long => tokio::time::sleep(LONG).await,
            Freeze::LongByTheWallClock => self.clock.skip(LONG.as_secs()),
            Freeze::Short => {}
        }
        self.function.process.thaw();
        self.send(10).await
    }

    async fn open_connections(&self) -> anyhow::Result<()> {
        let gate = Gate::closed();
        // A relay sends only a few requests until one is accepted.
        self.endpoint.answer_next([Answer::Accept]);
        self.endpoint.answer_next((0..CONNECTIONS).map(|_| Answer::Accept.behind(&gate)));
        let release = async {
            self.endpoint.calls_reached(1 + CONNECTIONS).await;
            gate.open();
        };
        tokio::join!(self.send(10 * (1 + CONNECTIONS)), release).0
    }

    /// Enqueues messages, and judges the one run that must send them.
    async fn send(&self, n: usize) -> anyhow::Result<()> {
        let sql = format!("SELECT outbox.enqueue('orders', 't', '1') FROM generate_series(1, {n})");
        self.client.batch_execute(&sql).await?;
        let n_before = self.endpoint.accepted().len();
        let answer = self.function.try_invoke(&json!({}), Duration::from_mins(1)).await;
        let report = answer.context("the run did not end")?.map_err(|error| anyhow!("{error}"))?;
        let row = self.client.query_one(HARM, &[]).await?;
        let harm @ [unsent, repeated, breakers] = [0, 1, 2].map(|it| row.get::<_, i64>(it));
        ensure!(
            harm == [0; 3] && report["retried"] == 0,
            "a freeze cost a run: {unsent} unsent, {repeated} with a second attempt, \
             {breakers} open breakers: {report}"
        );
        let n_accepted = self.endpoint.accepted().len() - n_before;
        ensure!(n_accepted == n, "the endpoint got {n_accepted} messages instead of {n}");
        Ok(())
    }
}
