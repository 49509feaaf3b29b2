//! Compares what the outbox of a trial holds with what the endpoint has accepted.

use std::collections::HashMap;

pub(crate) struct Enqueued {
    pub(crate) id: String,
    pub(crate) body: String,
    pub(crate) group: Option<String>,
    pub(crate) was_hidden: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    /// Messages that did not arrive as they were enqueued.
    pub(crate) lost: usize,
    /// Duplicates, and messages that were never enqueued.
    pub(crate) surplus: usize,
    /// Messages that a later one of their group overtook, although they were not hidden.
    pub(crate) reordered: usize,
    /// Hidden messages that were overtaken. This is the only effect that damage is allowed to have.
    pub(crate) hidden_and_overtaken: usize,
}

/// `enqueued` is in the table's order. `accepted` has ids and bodies in the order of arrival.
pub(crate) fn judge(enqueued: &[Enqueued], accepted: &[(&str, &str)]) -> Verdict {
    let places: HashMap<_, _> =
        accepted.iter().enumerate().rev().map(|(place, &it)| (it, place)).collect();
    let mut verdict = Verdict { surplus: accepted.len(), ..Verdict::default() };
    let mut first_of_later: HashMap<&str, usize> = HashMap::new();
    for message in enqueued.iter().rev() {
        let Some(&place) = places.get(&(&*message.id, &*message.body)) else {
            verdict.lost += 1;
            continue;
        };
        verdict.surplus -= 1;
        let Some(group) = &message.group else { continue };
        let first = first_of_later.entry(group).or_insert(place);
        if place <= *first {
            *first = place;
        } else if message.was_hidden {
            verdict.hidden_and_overtaken += 1;
        } else {
            verdict.reordered += 1;
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One group has the messages a, b and c, and b was hidden.
    fn verdict(arrivals: &str) -> Verdict {
        let enqueued = ["a", "b", "c"].map(|id| Enqueued {
            id: id.into(),
            body: String::new(),
            group: Some("g".into()),
            was_hidden: id == "b",
        });
        judge(&enqueued, &arrivals.split(' ').map(|id| (id, "")).collect::<Vec<_>>())
    }

    /// A damaged bookmark can hide a message from the relay. If a later message overtakes a hidden
    /// one, that is counted separately.
    #[test]
    fn the_verdict_counts_lost_duplicated_and_reordered_messages() {
        let clean = Verdict::default;
        assert_eq!(verdict("a b c"), clean());
        assert_eq!(verdict("a c b"), Verdict { hidden_and_overtaken: 1, ..clean() });
        assert_eq!(verdict("b a c"), Verdict { reordered: 1, ..clean() });
        assert_eq!(verdict("a c"), Verdict { lost: 1, ..clean() });
        assert_eq!(verdict("a b c b x"), Verdict { surplus: 2, ..clean() });
    }
}
