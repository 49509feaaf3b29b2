//! Fuzzed JSON responses of SQS. Each entry gets one outcome, and is accepted only if a response
//! lists it as successful.

use outbox::Outcome;
use outbox_fuzz::{Broker, Call, Dice, Reply};
use serde_json::{Value, json};

use crate::wire::{self, CODES, TEXTS};

const QUEUE: &str = "https://sqs.us-east-1.amazonaws.com/000000000000/q";

fn body(dice: &mut Dice<'_>, status: u16) -> Vec<u8> {
    let body = if status < 300 { answer(dice) } else { refusal(dice) }.to_string();
    if dice.once_in(3) { dice.mutated(&[&body, "<html>", "{}"]) } else { body.into_bytes() }
}

fn answer(dice: &mut Dice<'_>) -> Value {
    let mut answer = json!({});
    if !dice.once_in(8) {
        answer["Successful"] = (0..dice.below(11)).map(|_| accepted(dice)).collect();
    }
    if !dice.once_in(8) {
        answer["Failed"] = (0..dice.below(4)).map(|_| failed(dice)).collect();
    }
    answer
}

fn accepted(dice: &mut Dice<'_>) -> Value {
    let mut entry = json!({ "Id": wire::id(dice, 10), "MessageId": "a", "MD5OfMessageBody": "b" });
    if dice.once_in(8) {
        entry.as_object_mut().unwrap().remove(*dice.one_of(&["Id", "MessageId"]));
    }
    entry
}

fn failed(dice: &mut Dice<'_>) -> Value {
    json!({
        "Id": wire::id(dice, 10),
        "Code": dice.mutated_text(&CODES),
        "Message": dice.mutated_text(&TEXTS),
        "SenderFault": dice.once_in(2),
    })
}

fn refusal(dice: &mut Dice<'_>) -> Value {
    json!({ "__type": dice.mutated_text(&CODES), "message": dice.mutated_text(&TEXTS) })
}

#[test]
fn any_sqs_response_gives_one_outcome_per_entry_and_accepts_only_listed_entries() {
    let broker = std::panic::AssertUnwindSafe(Broker::new());
    bolero::check!().with_test_time(wire::TEST_TIME).for_each(|bytes: &[u8]| {
        let mut dice = Dice::new(bytes);
        let (destination, request) = wire::entries(&mut dice, QUEUE);
        let replies = wire::replies(&mut dice, body);
        let (outcomes, calls) = broker.publish(&destination, &request, replies);
        wire::assert_invariants(&outcomes, &request, calls.len());
        for (outcome, entry) in outcomes.iter().zip(&request) {
            let is_listed = calls.iter().any(|call| lists(call, &entry.message.payload));
            let is_accepted = matches!(outcome, Outcome::Accepted { .. });
            assert!(is_listed || !is_accepted, "{entry:?}\n{calls:?}");
        }
    });
}

/// Whether the call sent this payload, and its response lists it once as successful and never as
/// failed.
fn lists(call: &Call, payload: &str) -> bool {
    let Reply::Http { status: 200..300, body, .. } = &call.reply else { return false };
    let (Ok(sent), Ok(answer)) =
        (serde_json::from_str::<Value>(&call.body), serde_json::from_slice::<Value>(body))
    else {
        return false;
    };
    let Some(entries) = sent["Entries"].as_array() else { return false };
    let Some(entry) = entries.iter().find(|entry| entry["MessageBody"] == payload) else {
        return false;
    };
    let times = |list: &str| {
        let list = answer[list].as_array().map_or_default(Vec::as_slice);
        list.iter().filter(|listed| listed["Id"] == entry["Id"]).count()
    };
    times("Successful") == 1 && times("Failed") == 0
}
