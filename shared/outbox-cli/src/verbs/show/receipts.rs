//! The part of `outbox show` that says what each consumer has done with the message.

use outbox_ops::Receipt;

use crate::output::{hanging, plain};

pub(super) fn text(receipts: &[Receipt], width: usize) -> String {
    let mut lines = vec!["consumers:".to_owned()];
    for receipt in receipts {
        lines.push(hanging("  ", &line(receipt), width));
        if let Some(command) = &receipt.give_up {
            lines.push(format!("    fix the handler, or give it up:\n      {}", plain(command)));
        }
    }
    lines.join("\n")
}

/// `billing: failing since TIME, 5 times, last at TIME with KeyError`
fn line(receipt: &Receipt) -> String {
    let Receipt { consumer, since, n_failures, .. } = receipt;
    let source = receipt.sent_by.as_ref().map_or_default(|source| format!(" (sent by {source})"));
    let state = match receipt.state.as_str() {
        "failing" => {
            let times =
                if *n_failures == 1 { "once".into() } else { format!("{n_failures} times") };
            let last = receipt.last_failed_at.as_deref().unwrap_or(since);
            let how = receipt.error_type.as_ref().map_or_else(
                || "without an error, as after a crash or a timeout".to_owned(),
                |error| format!("with {error}"),
            );
            format!("failing since {since}. It failed {times} {how}, and was last tried at {last}")
        }
        "begun" => format!("a redelivery began at {since}, and is still running or has crashed"),
        "given_up" => {
            let by = receipt.given_up_by.as_ref().map_or_default(|actor| format!(" by {actor}"));
            let why = receipt.reason.as_ref().map_or_default(|reason| format!(": {reason}"));
            format!("given up at {since}{by}{why}")
        }
        state => format!("{state} at {since}"),
    };
    format!("{consumer}{source}: {state}")
}
