//! `outbox enqueue` with files exported by psql or by `outbox` itself.

use outbox_tests::Database;
use serde_json::{Value, json};

use super::enqueue;
use crate::cli::outbox;
use crate::schema::upgrade::client_program;

const SENT_COLUMNS: &str = "
    SELECT jsonb_agg(jsonb_build_array(message_id, destination, message_type, message_group, payload, headers, content_type,
                                       correlation_id, traceparent, created_at) ORDER BY id)
    FROM outbox.message";

/// Dead messages with these payloads, given as SQL.
async fn with_dead(payloads: &str) -> Database {
    let db = Database::fresh().await;
    db.run(&format!(
        "INSERT INTO outbox.message (destination, message_type, message_group, payload, headers, created_at, available_at,
                                     attempts, dead_at, dead_reason)
         SELECT 'orders', 't', 'g', payload, '{{\"price\": 1.10}}', '2020-01-02T03:04:05.678Z', '2020-01-03Z', 3, now(), 'refused'
         FROM unnest(ARRAY[{payloads}]) AS payload"
    ))
    .await;
    db
}

async fn psql(db: &Database, options: &str, command: &str) -> String {
    let output = client_program("psql").args([&db.url(), options, "-c", command]).output().await;
    let output = output.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// The new messages don't count as overdue.
#[tokio::test]
async fn exports_of_the_outbox_tables_and_views_are_enqueued_unchanged() {
    let from = with_dead(r#"'C:\temp', '{"a": "b\n"}', E'two\nlines', repeat('ü', 200)"#).await;
    let to = Database::fresh().await;
    let producer = to.url_as("outbox_producer").await;
    let mut exports = vec![String::new()];
    for id in ["1", "2", "3", "4"] {
        let show = ["show", id, "--payload", "--headers", "--output", "json"];
        exports[0] += &outbox(&from.url(), &show).await.stdout;
    }
    for view in ["message", "dead_letter"] {
        for function in ["row_to_json", "to_jsonb", "json_agg", "jsonb_agg"] {
            let query =
                format!("SELECT {function}(m) FROM (SELECT * FROM outbox.{view} ORDER BY id) AS m");
            exports.push(psql(&from, "-XAt", &query).await);
        }
    }
    for export in exports {
        to.run("DELETE FROM outbox.message").await;
        let (code, output) = enqueue(&producer, &export, &[]).await;
        assert!(code == Some(0) && !output.contains("outbox:"), "{output}{export}");
        assert_eq!(to.value::<Value>(SENT_COLUMNS).await, from.value::<Value>(SENT_COLUMNS).await);
        let is_new = "SELECT due = 4 AND oldest_due_seconds < 3600 FROM outbox.backlog";
        assert!(to.value::<bool>(is_new).await, "{export}");
    }
}

#[tokio::test]
async fn what_show_prints_of_a_redriven_message_is_enqueued() {
    let (from, to) = tokio::join!(with_dead("'a'"), Database::fresh());
    outbox(&from.url(), &["redrive", "1", "--reason", "mended"]).await;
    let shown =
        outbox(&from.url(), &["show", "1", "--payload", "--headers", "--output", "json"]).await;
    assert!(shown.stdout.contains("was_redriven"), "{}", shown.output);
    let (code, output) = enqueue(&to.url(), &shown.stdout, &[]).await;
    assert_eq!((code, to.count("pending").await), (Some(0), 1), "{output}");
}

#[tokio::test]
async fn an_export_without_payloads_is_refused_with_the_cause() {
    let db = with_dead("'p'").await;
    for export in [
        outbox(&db.url(), &["list", "--output", "json"]).await.stdout,
        outbox(&db.url(), &["list", "--output", "ndjson"]).await.stdout,
        psql(&db, "-XAt", "SELECT row_to_json(m) FROM outbox.message_status AS m").await,
    ] {
        let (code, output) = enqueue(&db.url(), &export, &[]).await;
        assert!(code == Some(1) && output.contains("exported without its payload"), "{output}");
    }
}

#[tokio::test]
async fn an_export_mangled_by_psql_is_refused_with_a_psql_command_that_works() {
    let from = with_dead(r#"E'two\nlines', '{"a": 1}'"#).await;
    let to = Database::fresh().await;
    let rows = "SELECT row_to_json(m) FROM outbox.dead_letter AS m ORDER BY id";
    let array = "SELECT json_agg(m) FROM outbox.message AS m";
    let columns = "SELECT * FROM outbox.dead_letter";
    let copy = |query: &str, format: &str| format!("\\copy ({query}) TO STDOUT {format}");
    for (options, command) in [
        ("-X", copy(&format!("{rows} LIMIT 1"), "")),
        ("-X", copy(&format!("{rows} DESC"), "")),
        ("-X", copy(array, "")),
        ("-X", copy(rows, "CSV")),
        ("-X", copy(rows, "CSV HEADER")),
        ("-X", copy(columns, "")),
        ("-X", copy(columns, "CSV")),
        ("-X", copy(columns, "CSV HEADER")),
        ("-X", rows.to_owned()),
        ("-XA", rows.to_owned()),
        ("-Xx", rows.to_owned()),
        ("-X", columns.to_owned()),
        ("-Xt", array.to_owned()),
    ] {
        let (code, output) = enqueue(&to.url(), &psql(&from, options, &command).await, &[]).await;
        assert!(code == Some(1) && output.contains("\\copy"), "{options} {command}: {output}");
        assert!(output.contains("psql -XAtc"), "{output}");
    }
    assert_eq!(to.count("pending").await, 0);
}

#[tokio::test]
async fn an_imported_created_at_does_not_change_when_a_message_is_due() {
    let db = Database::fresh().await;
    let line = |created_at: &str, available_at: Option<&str>| {
        json!({
            "destination": "orders", "message_type": "t", "payload": "p",
            "created_at": created_at, "available_at": available_at,
        })
        .to_string()
    };
    let input =
        [line("2999-01-01", None), line("infinity", None), line("2020-01-01", Some("2999-01-01"))];
    let (code, output) = enqueue(&db.url_as("outbox_producer").await, &input.join("\n"), &[]).await;
    assert!(code == Some(0) && output.contains("line 2: created_at"), "{output}");
    let times = "SELECT jsonb_agg(jsonb_build_array(created_at BETWEEN now() - interval '1 hour' AND now(), available_at > now())
                                  ORDER BY id)
                 FROM outbox.message";
    assert_eq!(db.value::<Value>(times).await, json!([[true, null], [true, null], [false, true]]));
}

/// The SQL function `outbox.backdate` gives imported messages their original `created_at`.
#[tokio::test]
async fn backdate_ignores_the_messages_of_other_transactions_and_infinite_times() {
    let db = Database::fresh().await;
    db.pending(1).await;
    db.run(&format!("SET ROLE {}", db.login_as("outbox_producer").await)).await;
    db.run(
        "BEGIN;
         SELECT outbox.enqueue('orders', 't', 'p') FROM generate_series(2, 4);
         SELECT outbox.backdate('{1, 2, 3, 4}', '{2020-01-01, infinity, -infinity, 2020-01-01}');
         COMMIT;
         RESET ROLE",
    )
    .await;
    let changed = "SELECT array_agg(id) FROM outbox.message WHERE available_at IS NOT NULL";
    assert_eq!(db.value::<Vec<i64>>(changed).await, [4]);
}
