//! Finds bytes that were stored as hex text, because a driver bound them without a type.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};

use super::finding::Finding;
use super::finding::subjects::PAYLOADS;

/// These limits keep the check's cost the same on a table of any size.
const MAX_ROWS: i64 = 1_000;
const MAX_PAYLOADS: i64 = 100;
const MAX_BYTES: i64 = 4 << 20;

/// The most messages to name in a finding.
const MAX_NAMED: usize = 3;

const CURE: &str = "Pass bytes as `CAST($1 AS bytea)`, or use a text/ content type if you mean to \
                    send hex (docs/libraries/other-stacks.md)";

/// A row of `hex_payloads.sql`.
#[derive(FromRow!)]
struct Sampled {
    id: i64,
    destination: String,
    message_type: String,
    is_binary: bool,
    is_latest: bool,
    is_hex: Option<bool>,
}

/// Fails only if the database is down.
pub(super) async fn examine(store: &Store) -> Result<Vec<Finding>, Error> {
    let sample: Result<Vec<Sampled>, _> =
        store.guarded(sql!("hex_payloads.sql", MAX_ROWS, MAX_PAYLOADS, MAX_BYTES)).await;

    match sample {
        Ok(sample) => Ok(judge(&sample)),
        Err(error) if error.is_transient() => Err(error),
        Err(error) if error.is_forbidden() => Ok(vec![not_checked(
            "this login can't read payloads. Run doctor with a relay's or an admin's login",
        )]),
        Err(error) => Ok(vec![not_checked(&format!("the query failed with {}", error.code()))]),
    }
}

/// Hex is a problem only in the latest message of its type, so fixing the producer clears it.
fn judge(sample: &[Sampled]) -> Vec<Finding> {
    let mut findings = Vec::new();

    if let Some(messages) = name(sample, |it| it.is_hex == Some(true) && it.is_latest) {
        let advice = format!("consumers get hex text instead of bytes in {messages}. {CURE}");
        findings.push(Finding::problem(PAYLOADS, advice));
    } else if let Some(messages) = name(sample, |it| it.is_hex == Some(true)) {
        let advice = format!(
            "found hex text instead of bytes in {messages}, but not in the latest of the same \
             type. Check that every producer is fixed. {CURE}"
        );
        findings.push(Finding::note(PAYLOADS, advice));
    }

    if let Some(messages) = name(sample, |it| it.is_hex.is_none() && it.is_latest && it.is_binary) {
        findings.push(not_checked(&format!("the sample had no room for {messages}")));
    }

    let n_read = sample.iter().filter(|it| it.is_hex.is_some()).count();
    if findings.is_empty() && n_read > 0 {
        let advice = format!("no escaped bytes in a sample of {n_read} of the latest messages");
        findings.push(Finding::ok(PAYLOADS, advice));
    }
    findings
}

fn not_checked(reason: &str) -> Finding {
    Finding::note(PAYLOADS, format!("encoding not checked: {reason}"))
}

/// Names the first few messages that match, if there are any.
fn name(sample: &[Sampled], matches: impl Fn(&Sampled) -> bool) -> Option<String> {
    let mut matching = sample.iter().filter(|it| matches(it));
    let mut names: Vec<_> = matching
        .by_ref()
        .take(MAX_NAMED)
        .map(|it| format!("message {} ({} to {})", it.id, it.message_type, it.destination))
        .collect();

    let n_more = matching.count();
    if n_more > 0 {
        names.push(format!("and {n_more} more"));
    }
    (!names.is_empty()).then(|| names.join(", "))
}
