//! The guide's first consumer must fail, because Lambda otherwise deletes the whole batch.

use std::time::{Duration, Instant};

use serde_json::json;

#[sqlx::test]
async fn the_function_fails_if_one_message_fails(pool: sqlx::PgPool) -> anyhow::Result<()> {
    let (known, order) = ("order.placed.v1", r#"{"id":1}"#);
    let records = [(known, "not JSON"), ("order.withdrawn.v1", order), (known, order)].map(|(kind, body)| {
        let id = outbox_producer::message_id_for(kind, body);
        let attributes = json!({ "message_id": { "stringValue": id }, "message_type": { "stringValue": kind } });
        json!({ "messageId": id, "body": body, "messageAttributes": attributes })
    });
    for (handled, copies) in [(1, 0), (0, 1)] {
        let event = serde_json::from_value(json!({ "Records": records }))?;
        let deadline = Instant::now() + Duration::from_secs(60);
        let counts = shop::receipts::handle(&pool, event, deadline).await.unwrap_err().counts;
        assert_eq!((counts.failed, counts.handled, counts.copies), (2, handled, copies));
    }
    Ok(())
}
