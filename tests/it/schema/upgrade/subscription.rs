//! A database that is replicated by a publication FOR ALL TABLES, on a server with
//! `wal_level = logical`.

use outbox_store::{SCHEMA_VERSION, Schema, upgrade_sql};
use outbox_tests::{Ended, Process, eventually};
use url::Url;

use super::{ENQUEUE, run_psql};
use crate::cli::command;
use crate::database::connect::server::{Authority, Server};

const ALL_TABLES_ARE_COPIED: &str =
    "SELECT bool_and(srsubstate IN ('r', 's')) FROM pg_subscription_rel";

/// Two databases, `pub` and `sub`, with an outbox each.
struct Pair(Server);

impl Pair {
    async fn at_version(version: i32) -> Self {
        let authority = Authority::new();
        let certificate = authority.certify("localhost", &rcgen::PKCS_ECDSA_P256_SHA256);
        let settings = ["wal_level=logical", "wal_retrieve_retry_interval=100ms"];
        let pair = Self(Server::start_with(&authority, &certificate, &settings).await);
        for name in ["pub", "sub"] {
            let create =
                format!("CREATE DATABASE {name} TEMPLATE template0 ENCODING UTF8 LOCALE 'C'");
            pair.sql("postgres", &create).await;
            pair.sql(name, &upgrade_sql(&Schema::default(), 0, version)).await;
            pair.sql(name, "CREATE TABLE outbox.migration_history (version integer PRIMARY KEY)")
                .await;
        }
        pair.sql(
            "pub",
            &format!(
                "{ENQUEUE}; CREATE PUBLICATION everything FOR ALL TABLES;
                 SELECT pg_create_logical_replication_slot('copy', 'pgoutput')"
            ),
        )
        .await;
        let publisher = pair.url("pub");
        pair.sql(
            "sub",
            &format!("CREATE SUBSCRIPTION copy CONNECTION '{publisher}' PUBLICATION everything WITH (create_slot = false)"),
        )
        .await;
        pair.wait_for(ALL_TABLES_ARE_COPIED).await;
        pair
    }

    fn url(&self, database: &str) -> String {
        let mut url = Url::parse(&self.0.url("localhost")).unwrap();
        url.set_path(database);
        url.set_query(Some("sslmode=require"));
        url.into()
    }

    async fn sql(&self, database: &str, sql: &str) -> String {
        run_psql(&self.url(database), sql, &["-At"]).await.unwrap()
    }

    async fn migrate(&self, database: &str, options: &[&str]) -> Ended {
        let mut migrate = command(&self.url(database), &[&["migrate"], options].concat());
        migrate.env("OUTBOX_DATABASE_CA_FILE", self.0.ca_file());
        Process::start(migrate).ended().await
    }

    async fn wait_for(&self, condition: &str) {
        let holds = async || (self.sql("sub", condition).await == "t\n").then_some(());
        eventually(condition, holds).await;
    }

    /// Subscribes to the publisher's new tables, and waits until they are copied. A copy locks its
    /// table and then waits for every open transaction of the publisher's server. Both databases
    /// are on that server, so a copy and a migration could wait for each other.
    async fn refresh_subscription(&self) {
        self.sql("sub", "ALTER SUBSCRIPTION copy REFRESH PUBLICATION").await;
        self.wait_for(ALL_TABLES_ARE_COPIED).await;
    }

    /// Enqueues a message large enough for TOAST and marks it as dispatched. Waits until the
    /// subscriber has the payload and the mark.
    async fn assert_replicates(&self, mark: &str) {
        self.sql(
            "pub",
            &format!(
                "SELECT outbox.enqueue('orders', '{mark}', repeat('{mark}', 99));
                 UPDATE outbox.message SET dispatched_at = now() WHERE message_type = '{mark}'"
            ),
        )
        .await;
        let is_apart = self.sql("sub", "SELECT outbox.schema_version()").await == "15\n";
        let relation = if is_apart { "message_with_payload" } else { "message" };
        self.wait_for(&format!(
            "SELECT count(*) = 1 FROM outbox.{relation} WHERE payload = repeat('{mark}', 99) AND dispatched_at IS NOT NULL"
        ))
        .await;
    }
}

#[tokio::test]
async fn a_subscription_survives_the_upgrade_from_version_8_or_19_or_22() {
    tokio::join!(
        upgrade_both(8, "applied V16"),
        upgrade_both(19, "applied V20"),
        upgrade_both(22, "applied V23")
    );
}

async fn upgrade_both(version: i32, applied: &str) {
    let pair = Pair::at_version(version).await;
    for database in ["sub", "pub"] {
        let ended = pair.migrate(database, &[]).await;
        assert!(ended.stdout.contains(applied), "{}", ended.output);
        pair.assert_replicates(database).await;
    }
    // The subscriber generates no outbox id of its own, and gets the publisher's.
    for database in ["sub", "pub"] {
        let mut migrate = command(&pair.url(database), &["migrate"]);
        migrate.env("OUTBOX_DATABASE_CA_FILE", pair.0.ca_file());
        migrate.env("OUTBOX_SOURCES", r#"[{"name": "default"}]"#);
        let ended = Process::start(migrate).ended().await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
    }
    pair.refresh_subscription().await;
    let id = pair.sql("pub", "SELECT id FROM outbox.identity").await;
    pair.wait_for(&format!("SELECT id = '{}' FROM outbox.identity", id.trim())).await;
}

#[tokio::test]
async fn a_subscriber_of_version_15_waits_for_its_publisher_and_loses_no_payload() {
    let pair = Pair::at_version(15).await;
    let ended = pair.migrate("sub", &[]).await;
    assert!(ended.stdout.contains("Migrate the publisher"), "{}", ended.output);
    assert_eq!(ended.code, Some(0));
    // The printed SQL stops at the same point, and skips the later migrations.
    pair.sql("sub", &upgrade_sql(&Schema::default(), 15, SCHEMA_VERSION)).await;
    assert_eq!(pair.sql("sub", "SELECT outbox.schema_version()").await, "15\n");
    assert_eq!(pair.migrate("sub", &["--check"]).await.code, Some(1));
    pair.assert_replicates("before").await;

    assert_eq!(pair.migrate("pub", &[]).await.code, Some(0));
    let columns = "SELECT table_name, column_name FROM information_schema.columns NATURAL JOIN information_schema.tables
                   WHERE table_schema = 'outbox' AND table_type = 'BASE TABLE'";
    let prepared = pair.sql("sub", columns).await;
    for column in pair.sql("pub", columns).await.lines() {
        assert!(
            prepared.lines().any(|it| it == column),
            "add {column} to sql/upgrade/subscriber.sql"
        );
    }
    for sql in [
        "SELECT setval('outbox.late_below', max(id)) FROM outbox.message",
        "SELECT outbox.move_bookmark()",
        "INSERT INTO outbox.destination (name, commit_order) VALUES ('orders', true)",
    ] {
        pair.sql("pub", sql).await;
    }
    pair.assert_replicates("between").await;

    pair.refresh_subscription().await;
    let ended = pair.migrate("sub", &[]).await;
    assert!(ended.stdout.contains("applied V16"), "{}", ended.output);
    pair.assert_replicates("after").await;
    let payloads = "SELECT id, payload FROM outbox.message ORDER BY id";
    assert_eq!(pair.sql("sub", payloads).await, pair.sql("pub", payloads).await);
}
