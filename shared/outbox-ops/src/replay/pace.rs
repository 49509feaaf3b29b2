//! How many copies a replay may insert now. Live messages queue behind unsent copies of their
//! group, so few may be unsent.

use std::collections::HashMap;

use macro_rules_attribute::derive;
use outbox_store::statement::FromRow;

/// While the relay keeps up, a live message has at most this many copies of its group ahead of it.
const MOST_RECENT_IN_A_GROUP: usize = 10;

/// These two apply while no relay sends, as between the runs of a timer. They are high enough to
/// give the next run a minute's work.
const MOST_UNSENT_IN_A_GROUP: usize = 500;
const MOST_UNSENT: usize = 10_000;

/// One transaction's work.
const MOST_IN_A_STEP: usize = 1_000;
const MOST_BYTES_IN_A_STEP: usize = 4 << 20;

/// A copy that is still pending.
#[derive(Clone, FromRow!)]
pub(super) struct UnsentCopy {
    pub(super) id: i64,
    destination: String,
    message_group: Option<String>,
    is_recent: bool,
}

/// A message that is next to be copied.
pub(super) struct NextCopy<'a> {
    /// Where its copy goes.
    pub(super) destination: &'a str,
    pub(super) message_group: Option<&'a str>,
    pub(super) n_bytes: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Admission {
    /// How many of the first candidates to copy.
    pub(super) n_messages: usize,
    /// Whether the next one has to wait for a relay that is not sending.
    pub(super) is_blocked: bool,
}

/// How many copies the rate allows after `saved_seconds` without using it.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a small count")]
pub(super) fn allowance(saved_seconds: f64, rate: u32) -> usize {
    if saved_seconds < 0.0 {
        return 0;
    }
    ((saved_seconds * f64::from(rate)) as usize + 1).min(MOST_IN_A_STEP)
}

/// Stops at the first candidate that has to wait, because a replay has only one position.
pub(super) fn admit(
    candidates: &[NextCopy<'_>],
    unsent: &[UnsentCopy],
    allowance: usize,
) -> Admission {
    #[derive(Default)]
    struct Ahead {
        n_unsent: usize,
        n_recent: usize,
    }
    let mut groups = HashMap::<_, Ahead>::new();
    for copy in unsent {
        if let Some(group) = copy.message_group.as_deref() {
            let ahead = groups.entry((copy.destination.as_str(), group)).or_default();
            ahead.n_unsent += 1;
            ahead.n_recent += usize::from(copy.is_recent);
        }
    }

    let mut n_bytes = 0;
    for (n_messages, candidate) in candidates.iter().enumerate() {
        let mut alone = Ahead::default();
        let ahead = match candidate.message_group {
            Some(group) => groups.entry((candidate.destination, group)).or_default(),
            None => &mut alone,
        };
        let is_blocked =
            unsent.len() + n_messages >= MOST_UNSENT || ahead.n_unsent >= MOST_UNSENT_IN_A_GROUP;
        if is_blocked
            || n_messages == allowance
            || ahead.n_recent >= MOST_RECENT_IN_A_GROUP
            || n_bytes >= MOST_BYTES_IN_A_STEP
        {
            return Admission { n_messages, is_blocked };
        }
        ahead.n_unsent += 1;
        ahead.n_recent += 1;
        n_bytes += candidate.n_bytes;
    }
    Admission { n_messages: candidates.len(), is_blocked: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidates(n: usize, group: Option<&str>, n_bytes: usize) -> Vec<NextCopy<'_>> {
        let candidate = |_| NextCopy { destination: "orders", message_group: group, n_bytes };
        (0..n).map(candidate).collect()
    }

    fn unsent(n: usize, group: Option<&str>, is_recent: bool) -> Vec<UnsentCopy> {
        let message_group = group.map(str::to_owned);
        vec![UnsentCopy { id: 0, destination: "orders".into(), message_group, is_recent }; n]
    }

    fn admitted(candidates: &[NextCopy<'_>], unsent: &[UnsentCopy]) -> (usize, bool) {
        let Admission { n_messages, is_blocked } = admit(candidates, unsent, 100);
        (n_messages, is_blocked)
    }

    #[test]
    fn the_number_of_allowed_copies_grows_with_the_rate_and_the_elapsed_time() {
        let allowed = [(-0.001, 100), (0.0, 1), (0.5, 1), (0.1, 100), (0.5, 10_000)];
        assert_eq!(allowed.map(|(saved, rate)| allowance(saved, rate)), [0, 1, 1, 11, 1_000]);
        assert_eq!(admitted(&candidates(200, None, 1), &[]), (100, false));
    }

    #[test]
    fn a_group_that_is_being_sent_has_at_most_ten_copies_ahead_of_its_live_messages() {
        let busy = candidates(50, Some("busy"), 1);
        assert_eq!(admitted(&busy, &[]), (10, false));
        assert_eq!(admitted(&busy, &unsent(7, Some("busy"), true)), (3, false));
        assert_eq!(admitted(&busy, &unsent(10, Some("other"), true)), (10, false));
    }

    #[test]
    fn while_no_relay_sends_copies_pile_up_to_a_limit() {
        let busy = candidates(50, Some("busy"), 1);
        assert_eq!(admitted(&busy, &unsent(400, Some("busy"), false)), (10, false));
        assert_eq!(admitted(&busy, &unsent(498, Some("busy"), false)), (2, true));
        assert_eq!(admitted(&candidates(50, None, 1), &unsent(9_995, None, false)), (5, true));
    }

    #[test]
    fn a_step_of_large_messages_is_short_but_never_empty() {
        assert_eq!(admitted(&candidates(50, None, 1 << 20), &[]), (4, false));
        assert_eq!(admitted(&candidates(50, None, 16 << 20), &[]), (1, false));
    }
}
