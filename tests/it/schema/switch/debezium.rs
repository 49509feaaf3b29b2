//! The switch from Debezium. A slot with its plugin, pgoutput, stands in for the connector.

use outbox_store::{Schema, install_sql};
use outbox_tests::Database;
use outbox_tests::postgres::{Folder, Postgres};

use super::{Load, PAGE, ROUTERS_TABLE, connect, enqueued, page, shell};
use crate::cli::via::runbook::reader::blocks;

/// The payloads of the table's inserts. A row ends with its last column, after that value's length.
const READ_SLOT: &str = r"
    SELECT substring(encode(data, 'escape') FROM '\\000\\000\\000.([0-9]+)$')::bigint
    FROM pg_logical_slot_get_binary_changes('debezium', NULL, NULL, 'proto_version', '1', 'publication_names', 'dbz_publication')
    WHERE substr(data, 1, 5) = 'I'::bytea || oidsend('outboxevent'::regclass)";

#[tokio::test]
async fn under_load_nothing_is_lost_with_either_kind_of_publication() {
    let folder = Folder::new().await;
    folder.initdb(&["--no-sync"]).await;
    let server = Postgres::start(folder, &["wal_level=logical", "fsync=off"]).await;
    let url = |name| format!("postgres://postgres@127.0.0.1:{}/{name}", server.port);
    let admin = connect(&url("postgres").parse().unwrap()).await;
    let [_, _, _, switch, ..] = blocks::<6>(PAGE, "Steps");
    let [create_slot, _, back] = blocks(PAGE, "Going back");

    for (name, tables) in [("one", "TABLE outboxevent"), ("every", "ALL TABLES")] {
        admin.batch_execute(&format!("CREATE DATABASE {name}")).await.unwrap();
        let (config, shell, load) =
            (url(name).parse().unwrap(), shell(&url(name)), Load::default());
        let (client, install) = (connect(&config).await, install_sql(&Schema::default()));
        let sql =
            format!("{install}; {ROUTERS_TABLE}; CREATE PUBLICATION dbz_publication FOR {tables}");
        client.batch_execute(&sql).await.unwrap();
        shell.follow(&create_slot).await;
        let steps = async {
            for command in [&switch, &back, &switch] {
                let (without_publication, _) = command.split_once(" -c ").unwrap();
                shell.follow(if name == "one" { command } else { without_publication }).await;
                load.goes_on().await;
            }
        };
        load.during(&config, "outboxevent", steps).await;

        let rows = client.query(READ_SLOT, &[]).await.unwrap();
        let mut sent: Vec<i64> = rows.iter().map(|row| row.get(0)).collect();
        let by_outbox = enqueued(&client).await;
        assert!(!by_outbox.is_empty());
        if name == "one" {
            sent.extend(by_outbox);
            sent.sort_unstable();
        }
        load.assert_each_once_in_order(&sent);
        client.batch_execute("SELECT pg_drop_replication_slot('debezium')").await.unwrap();
    }
}

#[tokio::test]
async fn an_event_that_quarkus_inserts_and_deletes_keeps_its_id_group_and_trace_context() {
    let db = Database::fresh().await;
    let more = "ALTER TABLE outboxevent ADD tracingspancontext text, ADD timestamp timestamp;
                INSERT INTO outboxevent (type, payload, timestamp) VALUES ('t', '7', now())";
    db.run(&format!("{ROUTERS_TABLE}; {more}; {}", page("sql/switch/debezium.sql"))).await;
    let [_, hand_over] = blocks(PAGE, "The old table");
    db.run(&hand_over.replace("TIME", "2020-01-01")).await;
    assert_eq!(enqueued(&db.client).await, [7]);
    let parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    for (context, expected) in [
        (
            format!("#Sat Jan 09\r\ntraceparent={parent}\r\ntracestate=a\\=1,b\\=2\r\n"),
            format!(" {parent} a=1,b=2"),
        ),
        (format!("traceparent={parent}"), format!(" {parent}")),
        ("uber-trace-id=1\\:2\\:0\\:1\ntraceparent=broken".to_owned(), String::new()),
    ] {
        let id = uuid::Uuid::new_v4();
        db.run(&format!("INSERT INTO outboxevent VALUES ('{id}', 'order', 'o-7', 'placed', '1', '{context}'); DELETE FROM outboxevent")).await;
        let message = format!(
            "SELECT concat_ws(' ', message_type, message_group, headers ->> 'aggregatetype', traceparent, tracestate)
             FROM outbox.message WHERE message_id = '{id}'"
        );
        assert_eq!(db.value::<String>(&message).await, format!("placed o-7 order{expected}"));
    }
}
