//! Bytes as a payload: a consumer gets the same bytes back, and never their hex.

use outbox::{Destination, Envelope, RunPolicy, Source};
use outbox_producer::{NewMessage, enqueue_bytes};
use outbox_tests::{Database, Queue, Received, committed, destinations, queue_at, relay};
use serde_json::{Map, Value, json};
use tokio_util::sync::CancellationToken;

use super::order;
use crate::database::roles::connect_as;

const STORED: &str =
    "SELECT concat_ws(' ', payload, content_type, headers ->> 'content_transfer_encoding')
     FROM outbox.message ORDER BY id DESC LIMIT 1";

fn of_type(content_type: Option<&str>) -> NewMessage {
    NewMessage { content_type: content_type.map(str::to_owned), ..order("") }
}

fn as_consumed(received: &Received) -> outbox_consumer::Message {
    let attributes = received.attributes.iter();
    let attributes: Map<String, Value> = attributes
        .map(|(name, (_, value))| (name.clone(), json!({ "stringValue": value })))
        .collect();
    let record =
        json!({ "messageId": "m", "body": received.body, "messageAttributes": attributes });
    outbox_consumer::Message::read(&serde_json::from_value(record).unwrap()).unwrap()
}

#[tokio::test]
async fn text_stays_text_and_other_bytes_become_base64() {
    let db = Database::fresh().await;
    let mut producer = connect_as(&db, "outbox_producer").await;
    let in_many = "SELECT outbox.enqueue_many(jsonb_build_array(jsonb_build_object(
                       'destination', 'orders', 'message_type', 't', 'payload_base64', encode($1, 'base64'), 'content_type', $2::text)))";
    let in_sql = "SELECT outbox.enqueue('orders', 't', $1::bytea, content_type => $2)";
    for (bytes, content_type, expected) in [
        (&b"{\"a\":  1}"[..], None, "{\"a\":  1} application/json"),
        (b"tea", None, "dGVh application/octet-stream base64"),
        (b"\0\xff", None, "AP8= application/octet-stream base64"),
        (b"tea", Some("text/plain; charset=utf-8"), "tea text/plain; charset=utf-8"),
        (b"<a/>", Some("application/atom+xml"), "<a/> application/atom+xml"),
        (b"t\x01a", Some("text/plain"), "dAFh text/plain base64"),
        (b"\\x7b7d", Some("application/json"), "XHg3Yjdk application/json base64"),
        (b"tea", Some("application/x-protobuf"), "dGVh application/x-protobuf base64"),
    ] {
        committed(&mut producer, async |it| enqueue_bytes(it, &of_type(content_type), bytes).await)
            .await
            .unwrap();
        assert_eq!(db.value::<String>(STORED).await, expected);
        for sql in [in_sql, in_many] {
            producer.query(sql, &[&bytes, &content_type]).await.unwrap();
            assert_eq!(db.value::<String>(STORED).await, expected, "{sql}");
        }
    }
}

#[tokio::test]
async fn a_consumer_gets_the_same_bytes_and_trace_state_with_or_without_an_envelope() {
    let binary: Vec<u8> = (0..=255).collect();
    let payloads = [
        (&binary[..], None),
        (br#"{"a":  1.10}"#, None),
        (br#""tea""#, None),
        (br#""tea""#, Some("text/plain")),
        (b"\xff", Some("application/json")),
    ];
    let source = Source::parse("/shop").unwrap();
    for envelope in [Envelope::Raw, Envelope::CloudEvents { source }] {
        let (db, queue) = (Database::fresh().await, Queue::standard().await);
        for (bytes, content_type) in payloads {
            let message =
                of_type(content_type).with_traceparent("00-aa-bb-01").with_tracestate("shop=1");
            committed(&mut db.connect().await, async |it| enqueue_bytes(it, &message, bytes).await)
                .await
                .unwrap();
        }
        let to = destinations([Destination { envelope, ..queue_at("orders", queue.url()) }]);
        let relay = relay(&db, &Queue::sdk_config(), to, RunPolicy::default());
        relay.run(None, &CancellationToken::new()).await.unwrap();
        let mut consumed: Vec<_> = queue.received(5).await.iter().map(as_consumed).collect();
        consumed.sort_by_key(|message| message.message_id);
        for (consumed, (bytes, _)) in consumed.iter().zip(payloads) {
            assert_eq!(consumed.bytes().unwrap(), bytes);
            assert_eq!(consumed.attribute("tracestate"), Some("shop=1"));
        }
    }
}

#[tokio::test]
async fn json_that_postgres_has_turned_into_hex_is_restored_and_other_text_is_kept() {
    let db = Database::fresh().await;
    let producer = connect_as(&db, "outbox_producer").await;
    for (payload, content_type, expected) in [
        (r#"'{"a": "ë"}'::bytea"#, "application/json", r#"{"a": "ë"}"#),
        ("'[1]'::bytea", "application/json", "[1]"),
        ("'[1]'::bytea", "application/ld+json; charset=utf-8", "[1]"),
        (r"'\x7b7d'", "text/plain", r"\x7b7d"),
        (r"'\x7b22'", "application/json", r"\x7b22"),
        (r"'\x7b is a brace'", "application/json", r"\x7b is a brace"),
    ] {
        let insert = format!(
            "INSERT INTO outbox.message (destination, message_type, payload, content_type)
             VALUES ('orders', 't', {payload}, '{content_type}')"
        );
        let cast = format!(
            "SELECT outbox.enqueue('orders', 't', {payload}::text, content_type => '{content_type}')"
        );
        for sql in [insert, cast] {
            producer.batch_execute(&sql).await.unwrap();
            assert_eq!(db.value::<String>(STORED).await, format!("{expected} {content_type}"));
        }
    }
}
