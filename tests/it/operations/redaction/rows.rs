//! No payload or header leaks through errors about invalid rows, even if Postgres quotes the row.

use std::process::Stdio;

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function};
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::canary::{HEADER, Outputs, PAYLOAD};
use super::{MINUTE, add_database_text, messages, on, run_programs};

#[tokio::test]
async fn an_unsendable_message_becomes_dead_without_leaking_its_content() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    for (destination, payload, headers) in [
        ("orders", "\u{1}", json!({})),
        ("orders", "", json!({ "a": "\u{1}pAyLoAdCaNaRy7" })),
        ("orders", "", json!({ "a": { "b": HEADER } })),
        ("orders", "", json!({ "a": [HEADER] })),
        ("orders", "", json!({ "a": "" })),
        ("orders", "", json!({ "AWS.a": HEADER })),
        (
            "orders",
            "",
            json!({ "a": 1, "b": 1, "c": 1, "d": 1, "e": 1, "f": 1, "g": 1, "h": 1, "i": HEADER }),
        ),
        ("small", &"x".repeat(2_000), json!({})),
        ("nowhere", "", json!({ "a": HEADER })),
    ] {
        let payload = format!("{PAYLOAD}{payload}");
        let sql = "INSERT INTO outbox.message (destination, message_type, payload, headers)
                   VALUES ($1, 't', $2, $3::text::jsonb)";
        db.client.execute(sql, &[&destination, &payload, &headers.to_string()]).await.unwrap();
    }
    let mut outputs = Outputs::default();
    let relay = Function::start(on("relay", &db.url_as("outbox_relay").await, &endpoint)).await;
    let report = relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(report["dead"], 8, "{report}");
    outputs.add("the report", report);
    outputs.add("the relay", relay.process.output());
    add_database_text(&db, &mut outputs).await;
    run_programs(&mut outputs, |name| on(name, &db.url(), &endpoint)).await;
    outputs.assert_clean();
}

/// The DETAIL of a Postgres error quotes the row: "Failing row contains (...)", "Key
/// (payload)=(...) is still referenced".
#[tokio::test]
async fn a_constraint_violation_is_reported_without_the_rows_values() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.run(
        "ALTER TABLE outbox.message ADD CONSTRAINT never CHECK (dispatched_at IS NULL AND dead_reason IS NULL) NOT VALID;
         ALTER TABLE outbox.message ADD CONSTRAINT untouched CHECK (available_at < '2100-01-01') NOT VALID",
    )
    .await;
    messages(&db, 2, "orders").await;
    let mut outputs = Outputs::default();
    let relay = Function::start(on("relay", &db.url(), &endpoint)).await;
    let error = relay.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert_eq!(error["errorType"], "23514", "{error}");
    outputs.add("the relay in its response", error);
    outputs.add("the relay", relay.process.output());

    db.run(
        "ALTER TABLE outbox.message DROP CONSTRAINT never;
         UPDATE outbox.message SET dispatched_at = now() - interval '30 days';
         ALTER TABLE outbox.message ADD CONSTRAINT one UNIQUE (payload);
         CREATE TABLE elsewhere (payload text REFERENCES outbox.message (payload));
         INSERT INTO elsewhere SELECT payload FROM outbox.message",
    )
    .await;
    let purge = Function::start(on("purge", &db.url(), &endpoint)).await;
    let error = purge.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert_eq!(error["errorType"], "23503", "{error}");
    outputs.add("the purge in its response", error);
    outputs.add("the purge", purge.process.output());
    outputs.assert_clean();
}

#[tokio::test]
async fn a_panic_leaks_no_payload() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.run("ALTER TABLE outbox.message ALTER COLUMN message_type DROP NOT NULL").await;
    messages(&db, 2, "orders").await;
    db.run("UPDATE outbox.message SET message_type = NULL").await;
    let mut outputs = Outputs::default();
    let relay = Function::start(on("relay", &db.url(), &endpoint)).await;
    let error = relay.invoke(&json!({}), MINUTE).await.unwrap_err();
    assert!(error["errorMessage"].as_str().unwrap().contains("panicked"), "{error}");
    outputs.add("the relay in its response", error);
    outputs.add("the relay", relay.process.output());
    outputs.assert_clean();
}

#[tokio::test]
async fn enqueue_reports_an_invalid_line_by_its_number_without_its_content() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let producer = db.url_as("outbox_producer").await;
    let unprivileged = db.url_as("pg_monitor").await;
    messages(&db, 1, "orders").await;
    db.run("CREATE UNIQUE INDEX ON outbox.message (payload)").await;
    let existing: String = db.value("SELECT payload FROM outbox.message").await;
    let line = |more: &str| {
        format!(r#"{{"destination":"orders","message_type":"t","payload":"{PAYLOAD}"{more}}}"#)
    };
    let mut outputs = Outputs::default();
    for (url, line) in [
        (&producer, PAYLOAD.to_owned()),
        (&producer, format!("\"{PAYLOAD}\"")),
        (&producer, line("").replace(&format!("\"{PAYLOAD}\""), &format!("\"\\u0000{PAYLOAD}\""))),
        (&producer, line("").replace(&format!("\"{PAYLOAD}\""), &format!("\"\\u0001{PAYLOAD}\""))),
        (&producer, line("").replace('}', "")),
        (&producer, line(&format!(r#","headers":"{HEADER}""#))),
        (&producer, line(&format!(r#","headers":["{HEADER}"]"#))),
        (&producer, line(&format!(r#","headers":{{"a":{{"b":"{HEADER}"}}}}"#))),
        (&producer, line(&format!(r#","headers":{{"a":"\u0001{HEADER}"}}"#))),
        (&producer, line(&format!(r#","headers":{{"AWS.a":"{HEADER}"}}"#))),
        (&producer, line(&format!(r#","message_id":"{HEADER}""#))),
        (&producer, line(&format!(r#","destination":"{PAYLOAD}""#))),
        (&producer, line("").replace(PAYLOAD, &existing.replace('"', "\\\""))),
        (&unprivileged, line("")),
    ] {
        let mut command = on("outbox", url, &endpoint);
        command.args(["enqueue", "--file", "-"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(format!("\n{line}\n").as_bytes()).await.unwrap();
        let output = child.wait_with_output().await.unwrap();
        let output_text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_ne!(output.status.code(), Some(0), "{line}: {output_text}");
        if *url == producer {
            assert!(output_text.contains("line 2: "), "{line}: {output_text}");
        }
        outputs.add(format!("enqueue of {line}"), output_text);
    }
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.message").await, 1);
    outputs.assert_clean();
}
