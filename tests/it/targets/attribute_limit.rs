//! The manual's query for the messages whose attributes may not fit.

use std::collections::BTreeSet;

use outbox::{Destination, NewMessage};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, destinations, late_retries, queue_at, relay};
use tokio_util::sync::CancellationToken;

use crate::cli::via::runbook::reader::blocks;

/// Each has a type of its own.
fn messages() -> Vec<NewMessage> {
    let mut all = Vec::new();
    for n_headers in 3..=7 {
        for content_type in ["application/json", "", "text/csv"] {
            for correlation_id in [None, Some(""), Some("c-42")] {
                all.push(NewMessage {
                    headers: (0..n_headers).map(|n| (format!("h{n}"), n.into())).collect(),
                    content_type: Some(content_type.to_owned()),
                    correlation_id: correlation_id.map(str::to_owned),
                    ..NewMessage::new("orders", format!("t{}", all.len()), "{}")
                });
            }
        }
    }
    all
}

#[tokio::test]
async fn the_query_finds_exactly_the_messages_that_die_of_too_many_attributes() {
    let [query] = blocks("UPGRADING.md", "Find messages with too many attributes");
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    for (type_attribute, n_taken) in [(None, 0), (Some("kind".to_owned()), 1)] {
        db.run("TRUNCATE outbox.message").await;
        db.enqueue(messages()).await;
        let rows = db.client.query(&query, &[]).await.unwrap();
        let too_full = rows.iter().filter(|row| row.get::<_, i64>("places_left") < n_taken);
        let found: BTreeSet<String> = too_full.map(|row| row.get("message_type")).collect();

        let orders = queue_at("orders", &endpoint.queue_url("orders"));
        let to = destinations([Destination { type_attribute, ..orders }]);
        let relay = relay(&db, &endpoint.sdk_config(), to, late_retries());
        relay.run(None, &CancellationToken::new()).await.unwrap();
        let dead = "SELECT array_agg(message_type) FROM outbox.dead_letter
                    WHERE last_error_code = 'too_many_attributes'";
        assert_eq!(found, BTreeSet::from_iter(db.value::<Vec<String>>(dead).await));
        assert_eq!(db.count("pending").await, 0);
    }
}
