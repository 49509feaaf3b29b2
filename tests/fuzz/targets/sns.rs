//! Fuzzed XML responses of SNS. Each entry gets one outcome, and is accepted only if a response
//! lists it as successful.

use std::fmt::Write as _;

use outbox::Outcome;
use outbox_fuzz::{Broker, Call, Dice, Reply};
use url::form_urlencoded;

use crate::wire::{self, CODES, TEXTS};

const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000:t";

/// Marks the half of the responses that are not mutated.
const UNMUTATED: &str = "<!-- as printed -->";

fn body(dice: &mut Dice<'_>, status: u16) -> Vec<u8> {
    let body = if status < 300 { answer(dice) } else { refusal(dice) };
    if dice.once_in(2) {
        dice.mutated(&[&body, "<html>", "<a/>"])
    } else {
        format!("{body}{UNMUTATED}").into_bytes()
    }
}

fn answer(dice: &mut Dice<'_>) -> String {
    let mut lists = String::new();
    if !dice.once_in(8) {
        let accepted: String = (0..dice.below(11)).map(|_| accepted(dice)).collect();
        _ = write!(lists, "<Successful>{accepted}</Successful>");
    }
    if !dice.once_in(8) {
        let failed: String = (0..dice.below(4)).map(|_| failed(dice)).collect();
        _ = write!(lists, "<Failed>{failed}</Failed>");
    }
    format!(
        "<PublishBatchResponse><PublishBatchResult>{lists}</PublishBatchResult></PublishBatchResponse>"
    )
}

fn accepted(dice: &mut Dice<'_>) -> String {
    let id = wire::id(dice, 10);
    let message_id = if dice.once_in(8) { "" } else { "<MessageId>a</MessageId>" };
    format!("<member><Id>{id}</Id>{message_id}</member>")
}

fn failed(dice: &mut Dice<'_>) -> String {
    let (id, code, text) =
        (wire::id(dice, 10), dice.mutated_text(&CODES), dice.mutated_text(&TEXTS));
    let fault = dice.once_in(2);
    format!(
        "<member><Id>{id}</Id><Code>{}</Code><Message>{}</Message><SenderFault>{fault}</SenderFault></member>",
        escaped(&code),
        escaped(&text)
    )
}

fn refusal(dice: &mut Dice<'_>) -> String {
    let (code, text) = (dice.mutated_text(&CODES), dice.mutated_text(&TEXTS));
    format!(
        "<ErrorResponse><Error><Type>Sender</Type><Code>{}</Code><Message>{}</Message></Error></ErrorResponse>",
        escaped(&code),
        escaped(&text)
    )
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

#[test]
fn any_sns_response_gives_one_outcome_per_entry_and_accepts_only_listed_entries() {
    let broker = std::panic::AssertUnwindSafe(Broker::new());
    bolero::check!().with_test_time(wire::TEST_TIME).for_each(|bytes: &[u8]| {
        let mut dice = Dice::new(bytes);
        let (destination, request) = wire::entries(&mut dice, TOPIC);
        let replies = wire::replies(&mut dice, body);
        let (outcomes, calls) = broker.publish(&destination, &request, replies);
        wire::assert_invariants(&outcomes, &request, calls.len());
        for (outcome, entry) in outcomes.iter().zip(&request) {
            let may_be_listed = calls.iter().any(|call| may_list(call, &entry.message.payload));
            let is_accepted = matches!(outcome, Outcome::Accepted { .. });
            assert!(may_be_listed || !is_accepted, "{entry:?}\n{calls:?}");
        }
    });
}

/// Whether the call sent this payload, and its response lists it once as successful and never as
/// failed. A mutated response only has to contain the word `Successful`.
fn may_list(call: &Call, payload: &str) -> bool {
    let Reply::Http { status: 200..300, body, .. } = &call.reply else { return false };
    let body = String::from_utf8_lossy(body);
    let Some(id) = id_of(&call.body, payload) else { return false };
    if !body.ends_with(UNMUTATED) {
        return body.contains("Successful");
    }
    let list_of = |name: &str| {
        let behind = body.split_once(&format!("<{name}>")).map_or("", |(_, behind)| behind);
        behind.split_once(&format!("</{name}>")).map_or("", |(list, _)| list).to_owned()
    };
    let times = |list: &str| list_of(list).matches(&format!("<Id>{id}</Id>")).count();
    times("Successful") == 1 && times("Failed") == 0
}

/// Finds the payload in `PublishBatchRequestEntries.member.N.Message`, and returns that member's
/// `Id`.
fn id_of(form: &str, payload: &str) -> Option<String> {
    let fields: Vec<_> = form_urlencoded::parse(form.as_bytes()).collect();
    let (name, _) = fields.iter().find(|(_, value)| value == payload)?;
    let name = format!("{}.Id", name.strip_suffix(".Message")?);
    fields.iter().find(|(field, _)| *field == name).map(|(_, id)| id.to_string())
}
