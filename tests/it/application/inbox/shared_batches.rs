//! Runs `clients/batches.json`, as the packages for Python and TypeScript do. `clients/README.md`
//! explains its format.

use std::time::{Duration, Instant};

use outbox_consumer::{BatchFailed, Counts, Inbox};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{effects, event, handler, inbox, reported, set_up};

#[tokio::test]
async fn the_shared_batches_get_their_answers() {
    let (db, _) = set_up().await;
    let url = db.url_as("outbox_consumer").await;
    let cases: Vec<Value> =
        serde_json::from_str(include_str!("../../../../clients/batches.json")).unwrap();

    for case in &cases {
        for inbox in [inbox(&url), inbox(&url).keeping(Duration::from_hours(1))] {
            db.run("TRUNCATE effect, outbox.inbox").await;
            for delivery in case["deliveries"].as_array().unwrap() {
                let (counts, reported) =
                    deliver(&inbox, case["via"].as_str().unwrap(), delivery).await;
                let Counts { handled, copies, failed, not_tried } = counts;
                let counts = json!({
                    "handled": handled, "copies": copies, "failed": failed, "not_tried": not_tried,
                });
                let expected =
                    ["counts", "reported", "effects"].map(|field| delivery[field].clone());
                assert_eq!(
                    [counts, reported, json!(effects(&db).await)],
                    expected,
                    "{}",
                    case["name"]
                );
            }
        }
    }
}

/// Returns the counts, and for a queue the reported ids.
async fn deliver(inbox: &Inbox, via: &str, delivery: &Value) -> (Counts, Value) {
    let remaining = Duration::from_millis(delivery["remaining_ms"].as_u64().unwrap_or(60_000));
    let deadline = Instant::now() + remaining;
    let records = delivery["records"].as_array().unwrap().iter();

    if via == "bus" {
        let events = serde_json::from_value(records.map(bus_event).collect()).unwrap();
        return (counts_of(inbox.consume_events(events, deadline, handler).await), Value::Null);
    }

    let queue = if via == "fifo" { "orders.fifo" } else { "orders" };
    let records: Vec<_> =
        records.enumerate().map(|(n, record)| sqs_record(n, record, queue)).collect();
    let response = inbox.consume(event(&records), deadline, handler).await;
    let reported = json!(reported(&response));
    (counts_of(response.into_result()), reported)
}

/// Checks that the batch has failed exactly if a message is unfinished.
fn counts_of(result: Result<Counts, BatchFailed>) -> Counts {
    let counts = result.unwrap_or_else(|error| error.counts);
    assert_eq!(result.is_err(), counts.failed + counts.not_tried > 0);
    counts
}

fn message_id(record: &Value) -> Option<Uuid> {
    record["id"].as_u64().map(|id| Uuid::from_u128(id.into()))
}

fn bus_event(record: &Value) -> Value {
    let metadata = message_id(record).map_or(json!({}), |id| json!({ "message_id": id }));
    json!({ "detail-type": "t", "detail": { "metadata": metadata, "data": record["body"] } })
}

fn sqs_record(position: usize, record: &Value, queue: &str) -> Value {
    let attributes = message_id(record).map(|id| json!({ "message_id": { "stringValue": id } }));
    json!({
        "messageId": position.to_string(), "body": record["body"], "messageAttributes": attributes,
        "attributes": { "MessageGroupId": record["group"] },
        "eventSourceARN": format!("arn:aws:sqs:r:0:{queue}"),
    })
}
