//! The SQS batches that a consumer receives. Their content is untrusted, as any sender to the queue
//! controls it.

use outbox_consumer::{Message, SqsEvent};
use outbox_fuzz::Dice;
use serde_json::{Value, json};

const ID: &str = "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d";

/// A secret in the bodies, which no error may contain.
const SECRET: &str = "s3cret";

const BODIES: [&str; 5] = [
    r#"{"customer": "s3cret"}"#,
    r#"{"specversion": "1.0", "id": "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d", "type": "t", "source": "/s3cret"}"#,
    r#"{"Type": "Notification", "Message": "s3cret", "MessageAttributes": {
        "message_id": {"Type": "String", "Value": "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d"}}}"#,
    r#"["software.amazon.payloadoffloading.PayloadS3Pointer", {"s3BucketName": "b", "s3Key": "s3cret"}]"#,
    "",
];

const ATTRIBUTES: [&str; 4] = [
    r#"{"message_id": {"stringValue": "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d", "dataType": "String"}}"#,
    r#"{"message_id": {"stringValue": "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d", "dataType": "String"},
        "ExtendedPayloadSize": {"stringValue": "3000000", "dataType": "Number"}}"#,
    r#"{"message_id": {"binaryValue": "AAE=", "dataType": "Binary"}}"#,
    "{}",
];

#[test]
fn a_record_parses_with_its_own_message_id_or_fails_without_leaking_its_body() {
    bolero::check!().for_each(|bytes: &[u8]| {
        let dice = &mut Dice::new(bytes);
        let body = dice.mutated_text(&BODIES);
        let attributes = dice.mutated(&ATTRIBUTES);
        let attributes: Value = serde_json::from_slice(&attributes).unwrap_or_default();
        let event = json!({ "Records": [{
            "messageId": "1", "body": body, "messageAttributes": attributes, "eventSourceARN": "arn:aws:sqs:r:0:q",
        }] });
        // Skip malformed events, which SQS never delivers.
        let Ok(event) = serde_json::from_value::<SqsEvent>(event) else { return };
        match Message::read(&event.records[0]) {
            Ok(message) => {
                let named = format!("{attributes}{body}").to_lowercase().replace('-', "");
                let id = message.message_id.simple().to_string();
                assert!(named.contains(&id) || body.contains('\\'), "{id} is not in {named}");
                let is_marked = attributes.get("ExtendedPayloadSize").is_some()
                    || body.contains("ExtendedPayloadSize");
                assert!(message.pointer.is_none() || is_marked);
            }
            Err(unreadable) => assert!(!unreadable.to_string().contains(SECRET), "{unreadable}"),
        }
    });
}

#[test]
fn parsing_any_bytes_as_a_batch_never_panics() {
    let whole = json!({ "Records": [{
        "messageId": "1", "body": BODIES[0], "eventSourceARN": "arn:aws:sqs:r:0:q.fifo",
        "messageAttributes": { "message_id": { "stringValue": ID, "dataType": "String" } },
        "attributes": { "MessageGroupId": "g", "ApproximateReceiveCount": "3" },
    }] });
    let seeds = [whole.to_string()];
    let seeds = [seeds[0].as_str()];
    bolero::check!().for_each(|bytes: &[u8]| {
        let event = Dice::new(bytes).mutated(&seeds);
        let Ok(event) = serde_json::from_slice::<SqsEvent>(&event) else { return };
        for record in &event.records {
            _ = Message::read(record);
        }
    });
}
