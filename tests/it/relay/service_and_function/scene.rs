//! The outboxes, the target and the settings of one test.

use outbox_store::{Schema, install_sql};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::proxy::{Proxy, Way};
use outbox_tests::{Database, Function, Queue};
use serde_json::{Value, json};
use tokio::process::Command;
use url::Url;

use super::host::Host;
use crate::cli::service::Service;
use crate::function::set_up;

pub(super) const SENT: &str = "dispatched_at IS NOT NULL";
pub(super) const UNTOUCHED: &str = "attempts = 0 AND locked_until IS NULL";

const ONE: &[&str] = &["outbox"];
const MANY: &[&str] = &["outbox", "acme"];

#[derive(Clone, Copy)]
enum Kind {
    Service,
    Function,
}

pub(super) struct Scene {
    kind: Kind,
    /// A source has the name of its schema.
    pub(super) schemas: &'static [&'static str],
    pub(super) db: Database,
    pub(super) endpoint: Endpoint,
    /// Between the relay and the database.
    pub(super) proxy: Proxy,
    /// The relay's login, through the proxy.
    pub(super) url: Url,
}

impl Scene {
    pub(super) async fn service_with_one() -> Self {
        Self::new(Kind::Service, ONE).await
    }

    pub(super) async fn service_with_many() -> Self {
        Self::new(Kind::Service, MANY).await
    }

    pub(super) async fn function_with_one() -> Self {
        Self::new(Kind::Function, ONE).await
    }

    pub(super) async fn function_with_many() -> Self {
        Self::new(Kind::Function, MANY).await
    }

    async fn new(kind: Kind, schemas: &'static [&'static str]) -> Self {
        let db = database_with(schemas).await;
        let mut url = Url::parse(&db.url_as("outbox_relay").await).unwrap();
        let proxy = Proxy::to(format!("127.0.0.1:{}", url.port().unwrap())).await;
        url.set_port(Some(proxy.port)).unwrap();
        Self { kind, schemas, db, endpoint: Endpoint::start(), proxy, url }
    }

    /// Another database with the same outboxes.
    pub(super) async fn twin(&self) -> Database {
        database_with(self.schemas).await
    }

    /// Closes all connections. The proxy is blocked while the database is dropped, and a login
    /// stuck in it would delay every test's `DROP DATABASE`.
    pub(super) async fn close(self) {
        self.proxy.way(Way::Closed);
        self.proxy.cut();
        self.db.sessions_end().await;
    }

    pub(super) fn has_sources(&self) -> bool {
        self.schemas == MANY
    }

    /// The host's program. Its sources are a fixed list.
    pub(super) fn command(&self) -> Command {
        let program = match self.kind {
            Kind::Service => "outbox",
            Kind::Function => "relay",
        };
        let topic = |name| self.endpoint.topic_arn(name);
        let orders = if self.has_sources() { "orders-{source}" } else { "orders-outbox" };
        let destinations = json!({ "orders": topic(orders), "audit": topic("audit") });
        let mut command = set_up(program, self.url.as_str(), &self.endpoint);
        command
            .env("OUTBOX_DESTINATIONS", destinations.to_string())
            .env("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "25") // A wake waits a fifth of it.
            .env("AWS_EC2_METADATA_DISABLED", "true");
        if self.has_sources() {
            let sources: Value =
                self.schemas.iter().map(|name| json!({ "name": name, "schema": name })).collect();
            command.env("OUTBOX_SOURCES", sources.to_string()).env("OUTBOX_SWEEP_SECONDS", "1");
        }
        command
    }

    /// The same with a wake queue, and with no sweep after the service's first.
    pub(super) fn command_with_wakes(&self, wakes: &Queue) -> Command {
        let mut command = self.command();
        command
            .env("OUTBOX_WAKE_QUEUE_URL", wakes.url())
            .env("AWS_ENDPOINT_URL_SQS", Queue::endpoint_url())
            .env("OUTBOX_SWEEP_SECONDS", "3600");
        command
    }

    pub(super) async fn start(&self, command: Command) -> Host {
        match self.kind {
            Kind::Service => Host::Service(Service::start(command).await),
            Kind::Function => Host::Function(Function::start(command).await),
        }
    }

    /// Runs the SQL for each outbox, with its schema in place of `$schema`.
    pub(super) async fn run_in_each(&self, sql: &str) {
        for schema in self.schemas {
            self.db.run(&sql.replace("$schema", schema)).await;
        }
    }

    /// Adds `n` messages for `orders` to each outbox, and returns their total. A payload is the
    /// name of its schema.
    pub(super) async fn enqueue(&self, n: usize) -> usize {
        self.run_in_each(&format!(
            r#"SELECT $schema.enqueue('orders', 't', '"$schema"') FROM generate_series(1, {n})"#
        ))
        .await;
        n * self.schemas.len()
    }

    /// Counts the messages of all outboxes that meet an SQL condition.
    pub(super) async fn count(&self, condition: &str) -> usize {
        let mut total = 0;
        for schema in self.schemas {
            let sql = format!("SELECT count(*) FROM {schema}.message WHERE {condition}");
            total += self.db.value::<i64>(&sql).await;
        }
        total.try_into().unwrap()
    }

    pub(super) async fn is_all_sent(&self) -> bool {
        self.count("dispatched_at IS NULL").await == 0
    }

    /// Runs the host until every message is marked, and checks that each arrived once.
    pub(super) async fn drain(&self, host: &Host) {
        host.run_until("all messages to be sent", async || self.is_all_sent().await).await;
        assert_eq!(self.endpoint.accepted().len(), self.count(SENT).await);
    }
}

async fn database_with(schemas: &[&str]) -> Database {
    let db = Database::fresh().await;
    for &schema in &schemas[1..] {
        db.run(&install_sql(&Schema::new(schema).unwrap())).await;
    }
    db
}
