//! `doctor` notes the outbox of the settings if the list of sources has left it out.

use outbox_tests::Database;
use serde_json::{Value, json};
use url::Url;

use super::{expect_exit, json_of, operator};
use crate::function::sources::tenants;

const DOCTOR: &str = "doctor --as admin";

async fn notes(db: &Database) -> Value {
    json_of(operator(db, DOCTOR), 0).await["notes"].take()
}

#[tokio::test]
async fn an_unlisted_outbox_is_noted_while_it_has_unsent_messages() {
    let db = tenants(&["acme"]).await;
    assert_eq!(notes(&db).await, Value::Null);
    db.pending(1).await;
    let text = expect_exit(operator(&db, DOCTOR), 0).await.stdout;
    let url = Url::parse(&db.url()).unwrap();
    assert!(text.starts_with("note: the outbox in the schema outbox "), "{text}");
    assert!(text.contains(url.path()), "{text}");

    for (change, is_noted) in [
        ("available_at = now() + interval '1 day'", true),
        ("dead_at = now(), dead_reason = 'refused'", true),
        ("dead_at = NULL, dead_reason = NULL, dispatched_at = now()", false),
    ] {
        db.run(&format!("UPDATE outbox.message SET {change}")).await;
        assert_eq!(notes(&db).await[0]["severity"] == "note", is_noted, "{change}");
    }
}

#[tokio::test]
async fn a_listed_outbox_is_not_noted_until_it_leaves_the_list() {
    let db = tenants(&["acme"]).await;
    db.pending(1).await;
    db.run("INSERT INTO public.tenant VALUES ('default', 'outbox')").await;
    assert_eq!(notes(&db).await, Value::Null);

    // The outbox records its source, which then reaches it under another host name.
    expect_exit(operator(&db, "migrate"), 0).await;
    let mut doctor = operator(&db, DOCTOR);
    let sources = json!([{"name": "default", "host": "localhost", "schema": "outbox"}]);
    doctor.env("OUTBOX_SOURCES", sources.to_string());
    assert_eq!(json_of(doctor, 0).await["notes"], Value::Null);

    db.run("DELETE FROM public.tenant WHERE name = 'default'").await;
    assert_eq!(notes(&db).await[0]["subject"], "sources");
}

#[tokio::test]
async fn nothing_is_said_if_the_outbox_of_the_settings_cannot_be_read() {
    let db = tenants(&["acme"]).await;
    db.pending(1).await;
    let admin = db.url_as("outbox_admin").await;
    db.run("REVOKE USAGE ON SCHEMA outbox FROM test_logins").await;
    let mut missing = Url::parse(&db.url()).unwrap();
    let sources = json!([{"name": "acme", "database": missing.path()[1..], "schema": "acme"}]);
    missing.set_path("/missing");
    for (url, schema) in [(admin, "outbox"), (missing.into(), "outbox"), (db.url(), "missing")] {
        let mut doctor = operator(&db, DOCTOR);
        doctor.env("OUTBOX_SOURCES", sources.to_string());
        doctor.env("OUTBOX_DATABASE_URL", url).env("OUTBOX_SCHEMA", schema);
        let ended = expect_exit(doctor, 0).await;
        assert!(!ended.stdout.contains("note:") && ended.output == ended.stdout, "{ended:?}");
    }
}
