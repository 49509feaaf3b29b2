//! Keeps groups in order: after a failure, no later message of that group is handled.

use std::collections::HashSet;

use crate::event::SqsRecord;

/// The message groups in which a message of this batch has failed. Other groups go on.
#[derive(Debug)]
pub(crate) enum HeldGroups {
    /// Each group by its queue and its name.
    Named(HashSet<(String, String)>),
    /// The events of a bus don't name their groups, so one failure holds them all.
    Unknown { has_failure: bool },
}

impl Default for HeldGroups {
    fn default() -> Self {
        Self::Named(HashSet::new())
    }
}

impl HeldGroups {
    /// Notes that this message has failed.
    pub(crate) fn hold_group_of(&mut self, record: &SqsRecord) {
        match self {
            Self::Named(groups) => groups.extend(ordered_group(record)),
            Self::Unknown { has_failure } => *has_failure = true,
        }
    }

    /// Whether a message of its group has failed before it.
    pub(crate) fn holds(&self, record: &SqsRecord) -> bool {
        match self {
            Self::Named(groups) => ordered_group(record).is_some_and(|it| groups.contains(&it)),
            Self::Unknown { has_failure } => *has_failure,
        }
    }
}

/// Only the groups of a FIFO queue have an order.
fn ordered_group(record: &SqsRecord) -> Option<(String, String)> {
    let group = record.attributes.message_group_id.clone()?;
    record.is_fifo().then(|| (record.queue_arn.clone(), group))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(queue: &str, group: &str) -> SqsRecord {
        serde_json::from_value(serde_json::json!({
            "messageId": "m", "eventSourceARN": format!("arn:aws:sqs:us-east-1:000000000000:{queue}"),
            "attributes": { "MessageGroupId": group },
        }))
        .unwrap()
    }

    #[test]
    fn a_failure_holds_its_own_group_of_a_fifo_queue_and_no_other() {
        let mut held = HeldGroups::default();
        held.hold_group_of(&record("orders.fifo", "a"));
        assert!(held.holds(&record("orders.fifo", "a")));
        assert!(!held.holds(&record("orders.fifo", "b")));
        assert!(!held.holds(&record("others.fifo", "a")));
    }

    #[test]
    fn a_failure_on_a_standard_queue_holds_nothing() {
        let mut held = HeldGroups::default();
        held.hold_group_of(&record("orders", "a"));
        assert!(!held.holds(&record("orders", "a")));
    }
}
