//! Reports destinations that have messages, but are not in the settings.

use outbox::Destinations;

use crate::Finding;
use crate::meaning::if_misspelt;
use crate::status::backlog::Backlog;
use crate::words::{messages_in_words, messages_wait_in_words};

/// Counting may have stopped from this many messages on (`destination_status.sql`).
const MAY_BE_CUT_FROM: u64 = 5;

pub(super) fn judge(backlog: &[Backlog], known: &Destinations) -> Vec<Finding> {
    let unknown = backlog.iter().filter(|waiting| known.get(&waiting.destination).is_none());
    let findings = unknown.filter_map(|unknown| {
        let Backlog { destination, due, retrying, scheduled, claimed, dead, .. } = unknown;
        let subject = format!("destination {destination}");
        let n_waiting = (due + retrying + scheduled + claimed).unsigned_abs();
        if n_waiting > 0 {
            let advice = format!(
                "{}{} for it, but it is not in OUTBOX_DESTINATIONS. {}",
                at_least(n_waiting),
                messages_wait_in_words(n_waiting),
                if_misspelt!("Add it, unless another relay serves it")
            );
            Some(Finding::problem(subject, advice))
        } else if *dead > 0 {
            let advice = format!(
                "it has {}{} dead and is not in OUTBOX_DESTINATIONS. Add it before you redrive",
                at_least(dead.unsigned_abs()),
                messages_in_words(dead.unsigned_abs())
            );
            Some(Finding::note(subject, advice))
        } else {
            None
        }
    });
    findings.collect()
}

fn at_least(count: u64) -> &'static str {
    if count >= MAY_BE_CUT_FROM { "at least " } else { "" }
}

#[cfg(test)]
mod tests {
    use outbox::{Destination, Target};

    use super::*;
    use crate::Severity::{Note, Problem};

    #[test]
    fn messages_for_an_unknown_destination_are_a_problem_and_dead_ones_a_note() {
        let backlog = |destination: &str, [due, scheduled, dead]: [i64; 3]| Backlog {
            destination: destination.into(),
            due,
            retrying: 0,
            scheduled,
            claimed: 0,
            dead,
            oldest_due_seconds: 0.0,
            paused: false,
            breaker_open: false,
            held_groups: 0,
            held: 0,
        };
        let target = Target::parse("arn:aws:sqs:eu-west-1:1:orders").unwrap();
        let known: Destinations = [Destination::new("orders", target)].into_iter().collect();
        let waiting = [
            backlog("orders", [7, 0, 1]),
            backlog("fax", [1, 1, 5]),
            backlog("letters", [0, 0, 1]),
        ];
        let findings = judge(&waiting, &known);
        let severities: Vec<_> = findings.iter().map(|finding| finding.severity).collect();
        assert_eq!(severities, [Problem, Note]);
        assert_eq!(findings[0].subject, "destination fax");
        assert!(findings[0].advice.contains("2 messages wait"), "{findings:?}");
    }
}
