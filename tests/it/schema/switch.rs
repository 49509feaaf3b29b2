//! Moving in from another outbox, with the commands of its page and the files of `sql/switch`.
//! `clients/python/tests/test_switch.py` has further kinds of tables, and an ORM.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};

use futures_util::future::join_all;
use outbox_tests::{Database, eventually};
use tokio_postgres::{Client, Config, NoTls};

use crate::cli::via::runbook::reader::Shell;
use crate::repository::markdown::page;

mod debezium;
mod poller;
pub(crate) mod views;

const PAGE: &str = "sql/switch/README.md";

/// The *router* is Debezium's outbox event router. Its table may lack the trace context.
const ROUTERS_TABLE: &str = "CREATE TABLE outboxevent (id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    aggregatetype varchar(255) DEFAULT 'order', aggregateid varchar(255) DEFAULT 'o-7', type varchar(255), payload jsonb)";
pub(crate) const POLLERS_TABLE: &str =
    "CREATE TABLE outbox_messages (id bigserial PRIMARY KEY, type text, payload jsonb,
    created_at timestamptz DEFAULT now(), processed_at timestamptz)";

/// A shell in a copy of `sql/switch`.
fn shell(url: &str) -> Shell {
    let shell = Shell::new(&[("DATABASE_URL", url)]);
    for file in ["poller.sql", "debezium.sql", "back.sql"] {
        std::fs::write(shell.folder().join(file), page(&format!("sql/switch/{file}"))).unwrap();
    }
    shell
}

async fn connect(config: &Config) -> Client {
    let (client, connection) = config.connect(NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

/// The payloads in the outbox, in order.
async fn enqueued(client: &Client) -> Vec<i64> {
    let rows = client.query("SELECT payload::bigint FROM outbox.message ORDER BY id", &[]).await;
    rows.unwrap().iter().map(|row| row.get(0)).collect()
}

/// Three producers. Each payload is a number, and its remainder by three tells its producer.
#[derive(Default)]
struct Load {
    n_rows: [AtomicI64; 3],
    is_over: AtomicBool,
}

impl Load {
    /// Inserts while the steps run. A producer's error fails the test.
    async fn during(&self, config: &Config, table: &str, steps: impl Future<Output = ()>) {
        let insert =
            format!("INSERT INTO {table} (type, payload) VALUES ('t', to_jsonb($1::bigint))");
        let produce = async |(producer, n_rows): (i64, &AtomicI64)| {
            let client = connect(config).await;
            let insert = client.prepare(&insert).await.unwrap();
            while !self.is_over.load(SeqCst) {
                client.batch_execute("BEGIN").await.unwrap();
                client.execute(&insert, &[&(n_rows.load(SeqCst) * 3 + producer)]).await.unwrap();
                client.batch_execute("SELECT pg_sleep(0.03); COMMIT").await.unwrap();
                n_rows.fetch_add(1, SeqCst);
            }
        };
        let steps = async {
            self.goes_on().await;
            steps.await;
            self.goes_on().await;
            self.is_over.store(true, SeqCst);
        };
        tokio::join!(join_all((0..).zip(&self.n_rows).map(produce)), Box::pin(steps));
    }

    /// Waits until each producer has committed further rows.
    async fn goes_on(&self) {
        for n_rows in &self.n_rows {
            let wanted = n_rows.load(SeqCst) + 2;
            eventually("rows", || async { (n_rows.load(SeqCst) >= wanted).then_some(()) }).await;
        }
    }

    #[track_caller]
    fn assert_each_once_in_order(&self, sent: &[i64]) {
        for (producer, n_rows) in (0..).zip(&self.n_rows) {
            let own: Vec<_> = sent.iter().filter(|n| *n % 3 == producer).map(|n| n / 3).collect();
            assert_eq!(own, (0..n_rows.load(SeqCst)).collect::<Vec<_>>());
        }
    }
}

#[tokio::test]
async fn a_refused_switch_names_its_reason_and_changes_nothing_even_without_psqls_options() {
    // A change to the database, an edit of the file, and a part of the refusal.
    let (unedited, no_destination) = ("", "s/'orders'/''/");
    let both = [
        ("ALTER TABLE TBL ADD not_before date", unedited, "not_before"),
        ("CREATE TABLE child () INHERITS (TBL)", unedited, "inherit"),
        ("UPDATE TBL SET payload = NULL", unedited, "at the row with id"),
        ("DELETE FROM TBL; RESET ROLE; REVOKE outbox_producer FROM OWNER_", unedited, "denied"),
        ("DELETE FROM TBL", no_destination, "destination is empty"),
        ("CREATE SCHEMA taken", "s/old_outbox/taken/", "switched already"),
    ];
    let audit = "CREATE TABLE audit (); CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
                 AS 'BEGIN INSERT INTO audit DEFAULT VALUES; RETURN NULL; END';
                 CREATE TRIGGER audit AFTER UPDATE ON TBL FOR EACH ROW EXECUTE FUNCTION audit();
                 RESET ROLE; GRANT CREATE ON SCHEMA public TO PUBLIC";
    let poller = [
        ("ALTER TABLE TBL ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY", unedited, "hide"),
        ("ALTER TABLE TBL DROP CONSTRAINT TBL_pkey", unedited, "no index"),
        ("DELETE FROM TBL; ALTER TABLE TBL DROP type", unedited, "trial failed"),
        ("ALTER TABLE TBL ADD later int UNIQUE", "s/{id,/{later, id,/", "nothing was enqueued"),
        (audit, unedited, "\"audit\" does not exist"),
        ("", "s/processed_at IS NULL/type = 'new'/", "sets no column"),
        ("", "s/= now()/= NULL/", "still meets"),
    ];
    let db = Database::fresh().await;
    let owner = db.login_as("outbox_producer").await;
    db.run(&format!("ALTER DATABASE {} OWNER TO {owner}", db.name())).await;
    let shell = shell(&db.url_with(&owner));
    for (file, table, create, cases) in [
        ("poller.sql", "outbox_messages", POLLERS_TABLE, [&both[..], &poller].concat()),
        ("debezium.sql", "outboxevent", ROUTERS_TABLE, both.to_vec()),
    ] {
        for (change, edit, reason) in cases {
            let sql = format!(
                "GRANT outbox_producer TO OWNER_; SET ROLE OWNER_; {create};
                 INSERT INTO TBL (type, payload) VALUES ('t', '1'); {change}; RESET ROLE"
            );
            db.run(&sql.replace("TBL", table).replace("OWNER_", &owner)).await;
            let command = format!("sed \"{edit}\" {file} | psql \"$DATABASE_URL\"");
            let output = shell.paste(&command).await.output;
            assert!(output.contains("ERROR:  not") && output.contains(reason), "{sql}: {output}");
            assert!(db.value::<bool>("SELECT to_regnamespace('old_outbox') IS NULL").await);
            db.run(&format!("DROP TABLE {table} CASCADE; DROP SCHEMA IF EXISTS taken")).await;
        }
    }
    assert!(enqueued(&db.client).await.is_empty());
}
