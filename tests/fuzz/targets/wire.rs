//! Shared by the SQS and SNS fuzz targets: the messages, the generated replies, and the invariants
//! of every outcome.

use std::time::Duration;

use outbox::{Destination, Entry, Message, Outcome, Target};
use outbox_fuzz::{Dice, Reply};
use uuid::Uuid;

/// These targets run longer, because the SDK takes milliseconds per input and not microseconds.
pub(crate) const TEST_TIME: Duration = Duration::from_secs(4);

/// A canary in every payload and header value, and in some responses. A failure's code and text
/// must not contain it.
pub(crate) const SECRET: &str = "C4n4ryOfAPayload";

/// Real error codes of both services, and some invented ones.
pub(crate) const CODES: [&str; 14] = [
    "InternalError",
    "com.amazonaws.sqs#QueueDoesNotExist",
    "AWS.SimpleQueueService.NonExistentQueue",
    "KMS.ThrottlingException",
    "KMSAccessDenied",
    "InvalidParameterValue",
    "InvalidMessageContents",
    "BatchRequestTooLong",
    "ThrottlingException",
    "com.amazonaws.sqs#RequestThrottled:http://internal.amazon.com/coral/x/",
    "SomethingNew",
    "",
    "C4n4ryOfAPayload",
    "KMS.C4n4ryOfAPayload",
];

pub(crate) const TEXTS: [&str; 6] = [
    "Value {\"card\":\"C4n4ryOfAPayload\"} for parameter MessageBody is invalid.",
    "1 validation error detected: Value '[C4n4ryOfAPayload]' at 'entries' failed to satisfy",
    "Invalid parameter: TopicArn",
    "C4n4ryOfAPayload",
    "The signature does not match.\n\nx-amz-security-token:C4n4ryOfAPayload",
    "",
];

/// Up to ten entries, each with its index in its payload.
pub(crate) fn entries(dice: &mut Dice<'_>, target: &str) -> (Destination, Vec<Entry>) {
    let destination = Destination::new("orders", Target::parse(target).unwrap());
    let entries = (0..=dice.below(10)).map(|index| entry(index, &destination)).collect();
    (destination, entries)
}

fn entry(index: usize, destination: &Destination) -> Entry {
    let message = Message {
        id: 1,
        message_id: Uuid::from_u128(index as u128),
        row_message_id: Uuid::from_u128(index as u128),
        destination: "orders".into(),
        message_type: "order.placed.v1".into(),
        message_group: None,
        payload: payload(index),
        content_type: "application/json".into(),
        headers: format!("{{\"tenant\": \"{SECRET}-{index}\"}}"),
        correlation_id: None,
        traceparent: None,
        tracestate: None,
        created_at: None,
        attempts: 1,
        lost_claims: 0,
        was_alone: false,
        has_failed: false,
    };
    Entry::prepare(message, destination, None).unwrap()
}

pub(crate) fn payload(index: usize) -> String {
    format!("{{\"card\":\"{SECRET}\",\"index\":{index}}}")
}

/// An entry id for a response. It is usually valid.
pub(crate) fn id(dice: &mut Dice<'_>, n_entries: usize) -> String {
    match dice.below(8) {
        0 => (*dice.one_of(&["", "00", "-1", "10", "+1", " 0", "0 ", "\u{0660}"])).to_owned(),
        _ => dice.below(n_entries).to_string(),
    }
}

/// Up to four replies. Each is a response made by `body`, a lost connection, or no response.
pub(crate) fn replies(
    dice: &mut Dice<'_>,
    body: impl Fn(&mut Dice<'_>, u16) -> Vec<u8>,
) -> Vec<Reply> {
    let reply = |dice: &mut Dice<'_>| match dice.below(16) {
        14 => Reply::Lost,
        15 => Reply::Silence,
        _ => {
            let status = match dice.below(8) {
                0..4 => 200,
                4 => 100 + u16::try_from(dice.below(900)).unwrap(),
                _ => *dice.one_of(&[400, 403, 404, 413, 429, 500, 503]),
            };
            let query_error = dice.once_in(4).then(|| {
                format!(
                    "{};{}",
                    dice.mutated_text(&CODES),
                    dice.one_of(&["Sender", "Receiver", ""])
                )
            });
            Reply::Http { status, query_error, body: body(dice, status) }
        }
    };
    (0..=dice.below(4)).map(|_| reply(dice)).collect()
}

/// Checks the invariants that hold for any request and any response.
pub(crate) fn assert_invariants(outcomes: &[Outcome], request: &[Entry], n_calls: usize) {
    assert_eq!(outcomes.len(), request.len());
    // At most three attempts for the batch, and three for each entry sent separately.
    assert!(n_calls <= 3 * (1 + request.len()), "{n_calls} calls");
    for outcome in outcomes {
        match outcome {
            Outcome::Accepted { broker_message_id } => {
                assert!(!broker_message_id.contains(char::is_control), "{broker_message_id:?}");
            }
            Outcome::Failed(failure) => {
                let (code, detail) = (&failure.code, &failure.detail);
                assert!((1..=64).contains(&code.chars().count()), "{code:?}");
                assert!(detail.chars().count() <= 500, "{detail:?}");
                assert!(!code.contains(char::is_control) && !detail.contains(char::is_control));
                assert!(!code.contains(SECRET) && !detail.contains(SECRET), "{failure:?}");
            }
        }
    }
}
