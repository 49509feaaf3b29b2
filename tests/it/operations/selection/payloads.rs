//! Searches by payload, and the excerpts that show why a message matched.

use outbox_tests::Database;
use serde_json::{Value, json};

use super::{listed, query, with};

#[tokio::test]
async fn a_payload_search_takes_its_text_literally_in_every_state() {
    let db = Database::fresh().await;
    let store = db.store();
    db.pending(4).await;
    db.set_payloads(
        r#"(ARRAY['100%', 'a_b "c\d', repeat('x', 100000) || 'Grüße', 'axb'])[id]"#,
        "true",
    )
    .await;
    for (status, change) in [
        ("pending", "attempts = 0"),
        ("dispatched", "dispatched_at = now()"),
        ("dead", "dispatched_at = NULL, dead_at = now(), dead_reason = 'refused'"),
    ] {
        db.run(&format!("UPDATE outbox.message SET {change}")).await;
        for (text, ids) in [
            ("%", &[1][..]),
            ("a_b", &[2]),
            (r#""c\"#, &[2]),
            ("Grüße", &[3]),
            ("grüße", &[]),
            (".*", &[]),
        ] {
            for option in ["payload_contains", "payload_matches"] {
                let filters = json!({"status": status, option: text});
                assert_eq!(listed(&store, &filters).await, ids, "{filters}");
            }
        }
    }
}

#[tokio::test]
async fn a_payload_search_looks_inside_binary_payloads() {
    let db = Database::fresh().await;
    db.run(
        r#"SELECT outbox.enqueue('orders', 't', convert_to('order 4711', 'UTF8'), content_type => 'application/x-protobuf');
           INSERT INTO outbox.message (destination, message_type, payload, headers)
           SELECT 'orders', 't', unnest('{a===, abc, ab!d}'::text[]), '{"content_transfer_encoding": "base64"}'"#,
    )
    .await;
    assert_eq!(listed(&db.store(), &json!({"payload_contains": "4711"})).await, [1]);
    assert_eq!(excerpts(&db, json!({"payload_matches": "4711"})).await, ["order [4711]"]);
    assert_eq!(excerpts(&db, json!({})).await, ["[]order 4711", "[]a===", "[]abc", "[]ab!d"]);
}

async fn with_payloads(payloads: &[&str]) -> Database {
    let db = Database::fresh().await;
    let insert = "INSERT INTO outbox.message (destination, message_type, payload) SELECT 'orders', 't', unnest($1::text[])";
    db.client.execute(insert, &[&payloads]).await.unwrap();
    db
}

/// Each listed message's excerpt, with its match in brackets.
async fn excerpts(db: &Database, filters: Value) -> Vec<String> {
    let list = json!({"command": "list", "oldest_first": true, "excerpts": true});
    let page = query(&db.store(), with(&filters, list)).await;
    let excerpt = |item: &Value| {
        let [before, found, after] =
            ["before", "found", "after"].map(|part| item["excerpt"][part].as_str().unwrap());
        format!("{before}[{found}]{after}")
    };
    page["messages"].as_array().unwrap().iter().map(excerpt).collect()
}

#[tokio::test]
async fn a_text_matches_however_a_json_writer_spells_it() {
    let db = with_payloads(&[
        r#"{"id":7,"name":"Müller, Jörg 🦀","url":"https://a.test/?x=<1>"}"#,
        r#"{"id": 7, "name": "M\u00fcller, J\u00f6rg \ud83e\udd80", "url": "https:\/\/a.test\/?x=<1>"}"#,
        "{\n\t\"id\" : 7,\n\t\"name\" : \"M\\u00FCller, J\\u00F6rg \\uD83E\\uDD80\",\n\t\"url\" : \"https://a.test/?x\\u003d\\u003C1\\u003E\"\n}",
        r#"{"id":71,"name":"Muller","url":"https://aXtest/?x=<1>","path":"C:\\new"}"#,
    ])
    .await;
    let store = db.store();
    for (text, ids) in [
        (r#""id": 7,"#, &[1, 2, 3][..]),
        (r#""id":7,"#, &[1, 2, 3]),
        ("  \"id\": 7,\n", &[1, 2, 3]),
        (r#"{  "id": 7,  "name": "Müller, Jörg 🦀","#, &[1, 2, 3]),
        (r"M\u00fcller", &[1, 2, 3]),
        ("https://a.test/?x=<1>", &[1, 2, 3]),
        (r"https:\/\/a.test", &[1, 2, 3]),
        (r"C:\new", &[4]),
        (r"C:\\new", &[4]),
        ("müller", &[]),
        ("Müller ", &[]),
        ("(?i)MULLER|:", &[]),
        (&"ü".repeat(500), &[]),
    ] {
        assert_eq!(listed(&store, &json!({"payload_matches": text})).await, ids, "{text}");
    }
    assert_eq!(listed(&store, &json!({"payload_contains": r#""id": 7,"#})).await, [2]);
}

#[tokio::test]
async fn an_excerpt_is_short_shows_the_stored_spelling_and_comes_only_on_request() {
    let long = format!(r#"{}"id":4711{}"#, "🦀".repeat(500), "ü".repeat(500));
    let db = with_payloads(&[r#"{"id": 4711}"#, &long]).await;
    let cut = format!(r#"…{}["id":4711]{}…"#, "🦀".repeat(30), "ü".repeat(30));
    let found = excerpts(&db, json!({"payload_matches": r#""id":4711"#})).await;
    assert_eq!(found, [r#"{["id": 4711]}"#, &cut]);
    let start = format!("[]{}…", "🦀".repeat(70));
    assert_eq!(excerpts(&db, json!({})).await, [r#"[]{"id": 4711}"#, &start]);

    let page = query(&db.store(), json!({"command": "list", "payload_contains": "4711"})).await;
    assert!(!page.to_string().contains("excerpt"), "{page}");
}
