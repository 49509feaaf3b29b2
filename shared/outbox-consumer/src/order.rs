//! The order of message groups: behind a failure nothing of its group may overtake it.

use std::collections::HashSet;

use crate::event::SqsRecord;

/// The message groups in which something of this batch has failed. Other groups go on.
#[derive(Debug, Default)]
pub(crate) struct HeldGroups(HashSet<(String, String)>);

impl HeldGroups {
    /// A failed message holds its group on a FIFO queue. The group of a standard queue says nothing of order.
    pub(crate) fn hold_group_of(&mut self, record: &SqsRecord) {
        if let (true, Some(group)) = (record.is_fifo(), &record.attributes.message_group_id) {
            self.0.insert((record.queue_arn.clone(), group.clone()));
        }
    }

    /// Whether a message of its group has failed before it.
    pub(crate) fn holds(&self, record: &SqsRecord) -> bool {
        let group = record.attributes.message_group_id.clone();
        group.is_some_and(|group| self.0.contains(&(record.queue_arn.clone(), group)))
    }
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
