//! The incidents in which the outbox works, and the application or its owner needs something
//! changed.

use outbox_tests::Queue;
use serde_json::json;

use super::{Incident, RUNBOOK, blocks, ids_and_statuses, steps};

impl Incident {
    async fn update(&self, change: &str) {
        self.db.run(&format!("UPDATE outbox.message SET {change}")).await;
    }

    /// Sends this many messages to two consumers with an inbox. Returns who handled which row.
    async fn consume(&self, n_messages: usize) -> Vec<(&'static str, usize)> {
        self.relay(json!({})).await;
        let mut handled = Vec::new();
        for message in self.queue.received(n_messages).await {
            let row = 1 + self.ids.iter().position(|id| *id == message.message_id).unwrap();
            for consumer in ["billing", "shipping"] {
                let receive =
                    format!("SELECT outbox.receive('{consumer}', '{}')", message.message_id);
                if self.db.value::<bool>(&receive).await {
                    handled.push((consumer, row));
                }
            }
        }
        handled.sort_unstable();
        handled
    }
}

#[tokio::test]
async fn a_missing_message_is_found_by_its_payload_and_sent_again_alone() {
    let [find, replay] = blocks(RUNBOOK, "A message is stuck");
    let incident = Incident::new(&["g"; 3]).await;
    incident.db.set_payloads("json_build_object('order', 4709 + id)::text", "true").await;
    incident.relay(json!({})).await;
    incident.queue.received(3).await;
    incident.update("created_at = now() - interval '2 hours'").await;

    let found = incident.follow(&find.replace("ID", "2")).await;
    assert_eq!(ids_and_statuses(&found), [(2, "dispatched")]);
    assert!(found.contains(&incident.ids[1]), "{found}");
    incident.follow(&replay.replace("ID", "2")).await;

    incident.assert_delivers(&[2]).await;
}

#[tokio::test]
async fn a_message_that_was_scheduled_too_late_goes_out_now_and_keeps_its_groups_order() {
    let [find, send_now] = steps("A message is scheduled too late");
    let incident = Incident::new(&["g"; 3]).await;
    incident.update("available_at = now() + interval '9 hours' WHERE id < 3").await;
    let scheduled = [(2, "scheduled"), (1, "scheduled")];
    assert_eq!(ids_and_statuses(&incident.follow(&find.replace("ID", "2")).await), scheduled);

    for (id, n_sent) in [("2", 0), ("1", 3)] {
        incident.follow(&send_now.replace("ID", id)).await;
        incident.relay(json!({})).await;
        assert_eq!(incident.db.count("dispatched").await, n_sent);
    }
    incident.assert_delivers(&[1, 2, 3]).await;
}

#[tokio::test]
async fn a_destination_moves_to_a_new_queue_and_doctor_catches_a_misspelt_one() {
    let [pause, accept, doctor, resume] = steps("Change the queue");
    let [replay] = steps("A queue was deleted");
    let mut incident = Incident::new(&["g"; 3]).await;
    incident.update("available_at = now() + interval '1 hour' WHERE id > 1").await;
    incident.relay(json!({})).await;

    incident.shell.paste(&pause).await;
    incident.assert_delivers(&[1]).await;

    incident.queue = Queue::fifo().await;
    // The emulator's target was never kept, so this stands for it.
    let former = "arn:aws:sqs:us-east-1:111122223333:former.fifo";
    incident.db.run(&format!("UPDATE outbox.destination SET kept_target = '{former}'")).await;
    incident
        .follow(&format!("{} --yes", accept.replace("ARN", incident.queue.url()).trim_end()))
        .await;
    let (login, aws) = (incident.db.url_of("relay"), Queue::endpoint_url());
    let as_relay = format!(
        "(unset OUTBOX_VIA; export OUTBOX_DATABASE_URL='{login}' AWS_ENDPOINT_URL={aws}; {doctor})"
    );
    let misspelt = incident.queue.url().replace("test-", "tset-");
    for (target, code) in [(misspelt.as_str(), 1), (incident.queue.url(), 0)] {
        let destinations = json!({"orders": {"target": target, "max_bytes": 262_144}});
        std::fs::write(incident.shell.folder().join("new.json"), destinations.to_string()).unwrap();
        let ended = incident.shell.paste(&as_relay).await;
        assert_eq!(ended.code, Some(code), "{}", ended.output);
        assert_eq!(ended.stdout.contains("does not exist"), code == 1, "{}", ended.output);
        assert!(!ended.stdout.contains("not checked"), "{}", ended.output);
    }
    let as_operator = incident.follow("outbox doctor").await;
    assert!(as_operator.contains("not checked: whether each queue"), "{as_operator}");

    incident.follow(&resume).await;
    incident.assert_delivers(&[2, 3]).await;
    // The new queue also takes the copies of the two that it has just accepted.
    incident.follow(&replay).await;
    incident.assert_delivers(&[1, 2, 3]).await;
}

#[tokio::test]
async fn one_consumer_repeats_only_the_work_of_its_bug_and_the_other_repeats_nothing() {
    let [count_messages, count_rows, delete, replay] = steps("Repeat one consumer's work");
    let incident = Incident::new(&["g"; 4]).await;
    assert_eq!(incident.consume(4).await.len(), 8);
    // All were delayed for weeks. Row 1 was handled before the bug, and 2 waited in the queue.
    // Row 4 was handled just after the fix.
    incident.update("created_at = '2026-11-01 00:00Z'").await;
    let sent_and_handled = [(26, "26 12:00"), (26, "28 12:00"), (29, "29 12:00"), (30, "30 06:01")];
    for (id, (sent, handled)) in incident.ids.iter().zip(sent_and_handled) {
        let row = format!("WHERE message_id = '{id}'");
        incident.update(&format!("dispatched_at = '2026-11-{sent} 06:01Z' {row}")).await;
        let handle = format!("UPDATE outbox.inbox SET received_at = '2026-11-{handled}Z' {row}");
        incident.db.run(&handle).await;
    }

    assert!(incident.follow(&count_messages).await.contains("would replay 4 messages"));
    assert_eq!(incident.db.value::<i64>(&count_rows).await, 2);
    incident.sql_as("operator", &delete).await;
    incident.follow(&replay).await;

    assert_eq!(incident.consume(4).await, [("billing", 2), ("billing", 3)]);
}
