//! The steps in `docs/operations.md` and `docs/operating/procedures.md` that delete or resend
//! messages. Each test pastes the page's own blocks into a shell, through the admin function, and
//! with only the logins that the page names. `contributing/procedures.md` has their rules.

use outbox_tests::{Database, Queue};
use serde_json::{Value, json};
use uuid::Uuid;

use super::run;
use crate::cli::{command, outbox};
use reader::{Shell, blocks};

mod deletions;
mod incidents;
mod locks;
mod moves;
mod pauses;
pub(crate) mod reader;
pub(crate) mod untidy;

const RUNBOOK: &str = "docs/operations.md";
const PROCEDURES: &str = "docs/operating/procedures.md";

/// The code blocks of the procedure whose heading starts with this text.
fn steps<const N: usize>(heading: &str) -> [String; N] {
    blocks(PROCEDURES, heading)
}

/// The manual's command that enqueues these saved files again, with the application's login.
fn enqueue_saved(files: &str, db: &Database) -> String {
    let [enqueue] = blocks("docs/guides/enqueue-file.md", "Enqueue an export");
    enqueue.replace("FILE...", files).replace("PRODUCER_URL", &db.url_of("app"))
}

/// The first two columns of what `list` printed.
fn ids_and_statuses(table: &str) -> Vec<(i64, &str)> {
    let rows = table.lines().map(str::split_whitespace);
    let rows = rows.filter_map(|mut cells| Some((cells.next()?.parse().ok()?, cells.next()?)));
    rows.collect()
}

/// A database with separate logins, and an empty outbox.
async fn installed() -> Database {
    let db = Database::lived_in().await;
    assert_eq!(outbox(&db.url_of("owner"), &["migrate"]).await.code, Some(0));
    db
}

async fn relay(db: &Database, destinations: &Value, aws: &str) {
    let mut relay = command(&db.url_of("relay"), &["relay", "--until-drained"]);
    relay.env("OUTBOX_DESTINATIONS", destinations.to_string()).env("AWS_ENDPOINT_URL", aws);
    let ended = run(relay).await;
    assert!(matches!(ended.code, Some(0 | 1)), "{}", ended.output); // 1 if messages still wait.
}

/// A few messages for `orders`, and its queue.
struct Incident {
    db: Database,
    queue: Queue,
    shell: Shell,
    /// The message ids, in the order of the rows.
    ids: Vec<String>,
}

impl Incident {
    /// Enqueues messages of 2 kB in these groups. Odd rows get a given id, and even rows a derived
    /// one.
    async fn new(groups: &[&str]) -> Self {
        let (db, queue) = tokio::join!(installed(), Queue::fifo());
        for (n, group) in groups.iter().enumerate() {
            let id = &[format!("'{}'", Uuid::new_v4()), format!("outbox.message_id_for('t', {n})")]
                [n % 2];
            db.run(&format!(
                "SELECT outbox.enqueue_strict('orders', 't', repeat('1', 2000), '{group}', {id})"
            ))
            .await;
        }
        let ids =
            db.value("SELECT array_agg(message_id::text ORDER BY id) FROM outbox.message").await;
        let shell = Shell::via_admin(&db).await;
        Self { db, queue, shell, ids }
    }

    async fn follow(&self, block: &str) -> String {
        self.shell.follow(block).await
    }

    async fn sql_as(&self, job: &str, sql: &str) {
        let login = self.db.login_of(job);
        self.db.run(&format!("BEGIN; SET LOCAL ROLE \"{login}\"; {sql} COMMIT")).await;
    }

    async fn relay(&self, mut options: Value) {
        options["target"] = self.queue.url().into();
        relay(&self.db, &json!({"orders": options}), &Queue::endpoint_url()).await;
    }

    /// Checks that a working relay delivers exactly these rows' message ids, in this order.
    async fn assert_delivers(&self, rows: &[usize]) {
        self.db.everything_is_due().await;
        self.relay(json!({})).await;
        let received = self.queue.received(rows.len()).await;
        let arrived: Vec<_> = received.iter().map(|it| &it.message_id).collect();
        assert_eq!(arrived, rows.iter().map(|row| &self.ids[row - 1]).collect::<Vec<_>>());
        assert!(self.queue.is_drained().await);
    }
}

#[tokio::test]
async fn a_corrected_payload_arrives_under_its_id_and_the_original_is_saved() {
    let [save, update, show, redrive] = steps("Correct a dead message");
    let incident = Incident::new(&["g"; 2]).await;
    for (id, message_id) in ["1", "2"].into_iter().zip(&incident.ids) {
        // The second message dies only after the first has been corrected and sent.
        incident.relay(json!({"max_bytes": 1_024})).await;
        let update = update.replace("MESSAGE_ID", message_id);
        let [save, update, show, redrive] =
            [&save, &update, &show, &redrive].map(|it| it.replace("ID", id));
        let failed = incident.shell.paste(&format!("(outbox() {{ false; }}; {save})")).await;
        assert_eq!(failed.stdout, "");
        assert_eq!(incident.follow(&save).await, "saved\n");
        incident.sql_as("owner", &update).await;
        // Repeating it must not overwrite the original.
        incident.follow(&save).await;
        let saved =
            std::fs::read_to_string(incident.shell.folder().join(format!("original-{id}.json")));
        assert!(saved.unwrap().contains(&"1".repeat(2_000)));
        assert!(incident.follow(&show).await.contains(r#"{"id": 42}"#));
        incident.follow(&redrive).await;
    }
    incident.relay(json!({"max_bytes": 1_024})).await;
    incident.assert_delivers(&[1, 2]).await;
}

/// Row ids repeat between outboxes, and step 2 uses another connection than step 1.
#[tokio::test]
async fn a_correction_that_was_meant_for_another_outbox_changes_nothing() {
    let [_, update, _, _] = steps("Correct a dead message");
    let incident = Incident::new(&["g"]).await;
    incident.relay(json!({"max_bytes": 1_024})).await;
    let update = update.replace("MESSAGE_ID", &Uuid::new_v4().to_string()).replace("ID", "1");
    incident.sql_as("owner", &update).await;
    let payload: String = incident.db.value("SELECT payload FROM outbox.message").await;
    assert_eq!(payload, "1".repeat(2_000));
}

#[tokio::test]
async fn a_group_with_a_space_that_an_old_relay_has_killed_arrives_in_order_after_a_redrive() {
    let [redrive, _] = steps("Redrive or discard");
    let incident = Incident::new(&["Acme Ltd"; 3]).await;
    incident.relay(json!({"max_bytes": 1_024})).await;
    let killed = "UPDATE outbox.message SET last_error_code = 'invalid_message_group' WHERE id = 1";
    incident.db.run(killed).await;
    incident.follow(&redrive.replace("too_large", "invalid_message_group")).await;
    incident.assert_delivers(&[1, 2, 3]).await;
}

#[tokio::test]
async fn redriven_messages_arrive_and_a_discard_deletes_only_a_saved_one() {
    let [redrive, discard] = steps("Redrive or discard");
    let incident = Incident::new(&["g"; 4]).await;
    incident.db.set_payloads("''", "id > 2").await;
    incident.relay(json!({"max_bytes": 1_024, "on_dead": "continue"})).await;
    incident.follow(&redrive).await;
    incident.follow(&discard.replace("ID", "3")).await;
    let saved = incident.follow("cat message-3.ndjson").await;
    assert!(saved.contains(&incident.ids[2]), "{saved}");
    // The file is in the way, so the message can't be saved.
    incident.follow("touch message-4.ndjson").await;
    incident.shell.paste(&discard.replace("ID", "4")).await;

    incident.assert_delivers(&[1, 2]).await;
    let dead: Vec<i64> = incident.db.value("SELECT array_agg(id) FROM outbox.dead_letter").await;
    assert_eq!(dead, [4]);
}

#[tokio::test]
async fn a_message_that_was_saved_and_discarded_can_be_enqueued_again_with_all_its_fields() {
    let [list, discard] = blocks(RUNBOOK, "AWS always fails a message");
    let incident = Incident::new(&["g"; 2]).await;
    incident.db.run(
        r#"UPDATE outbox.message SET headers = '{"tenant": "acme"}', correlation_id = 'order-7', first_failed_at = now(),
                                     first_due_at = now(), last_error_code = 'InternalError' WHERE id = 1"#,
    )
    .await;
    let fields = "SELECT jsonb_build_array(message_id, message_type, message_group, payload, headers, correlation_id)
                  FROM outbox.message WHERE correlation_id IS NOT NULL";
    let before: Value = incident.db.value(fields).await;

    assert!(incident.follow(&list).await.contains("InternalError"));
    incident.follow(&discard.replace("ID", "1")).await;
    incident.assert_delivers(&[2]).await;

    incident.follow(&enqueue_saved("message-1.ndjson", &incident.db)).await;
    assert_eq!(incident.db.value::<Value>(fields).await, before);
    incident.assert_delivers(&[1]).await;
}

#[tokio::test]
async fn a_resumed_group_arrives_and_its_dead_message_can_follow() {
    let ([resume], [redrive, _]) = (blocks(RUNBOOK, "held-groups"), steps("Redrive or discard"));
    let incident = Incident::new(&["customer-7"; 3]).await;
    incident.relay(json!({"max_bytes": 1_024})).await;
    incident.follow(&resume).await;
    incident.assert_delivers(&[2, 3]).await;
    incident.follow(&redrive).await;
    incident.assert_delivers(&[1]).await;
}

#[tokio::test]
async fn a_replay_fills_the_replacement_of_a_deleted_queue_also_with_delayed_messages() {
    let [replay] = steps("A queue was deleted");
    let mut incident = Incident::new(&["g"; 2]).await;
    let delay = "UPDATE outbox.message SET created_at = now() - interval '30 days' WHERE id = 1";
    incident.db.run(delay).await;
    incident.relay(json!({})).await;
    incident.queue = Queue::fifo().await;
    // A dry run prints what the confirmation shows.
    let counted = incident.follow(&format!("{replay} --dry-run")).await;
    assert!(
        counted.contains("would replay 2 messages") && counted.contains("The table starts"),
        "{counted}"
    );
    incident.follow(&replay).await;
    incident.assert_delivers(&[1, 2]).await;
}

#[tokio::test]
async fn a_deleted_queue_with_two_destinations_gets_its_messages_back_by_one_replay_for_each() {
    let [replay] = steps("A queue was deleted");
    let mut incident = Incident::new(&["a", "b"]).await;
    incident.db.run("UPDATE outbox.message SET destination = 'backfill' WHERE id = 2").await;
    let send = async |incident: &Incident| {
        let both = json!({"orders": incident.queue.url(), "backfill": incident.queue.url()});
        relay(&incident.db, &both, &Queue::endpoint_url()).await;
    };
    send(&incident).await;

    incident.queue = Queue::fifo().await;
    for (destination, row) in [("orders", 1), ("backfill", 2)] {
        incident.follow(&replay.replace("orders", destination)).await;
        send(&incident).await;
        incident.assert_delivers(&[row]).await;
    }
}
