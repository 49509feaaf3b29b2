//! Failures in consumers: their record, and what `status` and `show` make of it.
//!
//! A test's messages have short names, and the MD5 of a name is the message id.

mod give_up;

use outbox_consumer::Message;
use outbox_ops::{Request, Shown, Status, StatusOptions};
use outbox_store::TimeLimits;
use outbox_tests::Database;
use serde_json::{Value, json};
use uuid::Uuid;

use super::run_as;

/// The call with which an inbox records a delivery. Without an error, the delivery begins.
pub(crate) fn note(consumer: &str, name: &str, error: Option<&str>) -> String {
    let error = error.map_or("NULL".to_owned(), |error| format!("'{error}'"));
    format!(
        "SELECT outbox.note_failure('{consumer}', md5('{name}')::uuid, md5('{name}')::uuid, NULL, 'order.placed.v1', {error}, 7, false)"
    )
}

pub(crate) fn receive(consumer: &str, name: &str) -> String {
    format!("SELECT outbox.receive_for('{consumer}', md5('{name}')::uuid, '70 days')")
}

pub(crate) async fn id_of(db: &Database, name: &str) -> Uuid {
    db.value(&format!("SELECT md5('{name}')::uuid")).await
}

/// Makes all failures older by this interval.
pub(crate) async fn age(db: &Database, interval: &str) {
    db.run(&format!(
        "UPDATE outbox.inbox_failure SET first_failed_at = first_failed_at - interval '{interval}',
             last_failed_at = last_failed_at - interval '{interval}', classified_at = classified_at - interval '{interval}'"
    ))
    .await;
}

/// Each is a consumer, a message and its error. They failed twice, three days ago.
pub(crate) async fn keep_failing(db: &Database, failures: &[(&str, &str, &str)]) {
    for (consumer, name, error) in failures.iter().chain(failures) {
        db.run(&note(consumer, name, Some(error))).await;
    }
    age(db, "3 days").await;
}

async fn status(db: &Database) -> Status {
    run_as(&db.store(), "ada", json!({"command": "status"})).await
}

/// The consumers of the problems, and those of the notes.
async fn troubled(db: &Database) -> [Vec<String>; 2] {
    let Status { problems, notes, healthy, .. } = status(db).await;
    let found = [problems, notes].map(|all| all.into_iter().filter_map(|it| it.consumer).collect());
    assert_eq!(healthy, Vec::is_empty(&found[0]));
    found
}

async fn assert_all_is_well(db: &Database) {
    assert_eq!(troubled(db).await, [[""; 0]; 2]);
}

/// Each consumer with the message's state there.
async fn states(db: &Database, mut show: Value) -> Vec<String> {
    show["command"] = json!("show");
    let shown: Shown = run_as(&db.store(), "ada", show).await;
    shown.consumers.iter().map(|it| format!("{} {}", it.consumer, it.state)).collect()
}

#[tokio::test]
async fn a_failure_is_a_problem_only_once_it_has_repeated_and_is_old() {
    let db = Database::fresh().await;
    // SQS's count is 7 for both, as for a message that waited behind another in its batches.
    db.run(&note("mailer", "a", Some("Timeout"))).await;
    db.run(&note("billing", "a", Some("KeyError"))).await;
    db.run(&note("billing", "a", Some("KeyError"))).await;
    assert_eq!(troubled(&db).await, [&[][..], &["billing", "mailer"]]);

    age(&db, "301 s").await;
    assert_eq!(troubled(&db).await, [["billing"], ["mailer"]]);
    let patient = json!({"command": "status", "oldest_due_limit": "1h"});
    assert!(run_as::<Status>(&db.store(), "ada", patient).await.healthy);

    db.run(&receive("mailer", "a")).await;
    assert_eq!(troubled(&db).await, [&["billing"][..], &[]]);
    db.run(&receive("billing", "a")).await;
    assert_all_is_well(&db).await;
}

#[tokio::test]
async fn the_suggested_give_up_spares_a_message_that_has_failed_only_once() {
    let db = Database::fresh().await;
    keep_failing(&db, &[("billing", "poison", "handler")]).await;
    db.run(&note("billing", "good", Some("handler"))).await;
    let suggested = status(&db).await.failing.pop().unwrap().selection;
    assert_eq!(give_up::run(&db, json!(suggested)).await.given_up, 1);
    assert_eq!(
        db.value::<Uuid>("SELECT message_id FROM outbox.failing").await,
        id_of(&db, "good").await
    );
}

#[tokio::test]
async fn status_fails_and_names_the_lock_if_it_cannot_count_the_failures() {
    let db = Database::fresh().await;
    db.run(&note("billing", "a", Some("KeyError"))).await;
    let other = db.connect().await;
    other.batch_execute("BEGIN; LOCK outbox.inbox").await.unwrap();
    let status = Request::Status(StatusOptions::default());
    let error = Box::pin(status.run(&db.store(), "ada", TimeLimits::default())).await.unwrap_err();
    assert!(error.to_string().contains("outbox.inbox is locked"), "{error}");
}

#[tokio::test]
async fn failures_count_on_a_bus_and_after_a_redrive_has_reset_the_count_of_deliveries() {
    let db = Database::fresh().await;
    for (consumer, count) in [("bus", "NULL"), ("bus", "NULL"), ("queue", "1"), ("queue", "1")] {
        db.run(&note(consumer, "a", Some("E")).replace(", 7,", &format!(", {count},"))).await;
    }
    age(&db, "1 h").await;
    assert_eq!(troubled(&db).await[0], ["bus", "queue"]);
}

#[tokio::test]
async fn a_delivery_that_has_begun_counts_as_a_crash_only_when_the_next_one_begins() {
    let db = Database::fresh().await;
    let begin = note("billing", "a", None);
    db.run(&begin).await;
    assert_all_is_well(&db).await;
    let show = json!({"message_id": id_of(&db, "a").await});
    assert_eq!(states(&db, show.clone()).await, ["billing begun"]);

    age(&db, "1 h").await;
    assert_eq!(troubled(&db).await, [&[][..], &["billing"]]);
    db.run(&begin).await;
    assert_eq!(troubled(&db).await, [&[][..], &["billing"]]);
    db.run(&begin).await;
    assert_eq!(troubled(&db).await, [&["billing"][..], &[]]);
    assert_eq!(states(&db, show).await, ["billing failing"]);
}

#[tokio::test]
async fn a_delivery_that_begins_and_fails_is_one_failure_and_the_next_keeps_its_error() {
    let db = Database::fresh().await;
    for error in [None, Some("KeyError"), None] {
        assert!(!db.value::<bool>(&note("billing", "a", error)).await);
    }
    let row = "SELECT concat_ws(' ', n_failures, error_type) FROM outbox.failing";
    assert_eq!(db.value::<String>(row).await, "1 KeyError");
}

#[tokio::test]
async fn a_duplicate_that_fails_while_the_other_copy_commits_leaves_no_failure() {
    for isolation in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        let db = Database::fresh().await;
        keep_failing(&db, &[("billing", "a", "KeyError")]).await;
        let handler = db.connect().await;
        let begin = format!("BEGIN ISOLATION LEVEL {isolation}; {}", receive("billing", "a"));
        handler.batch_execute(&begin).await.unwrap();

        db.run(&format!("BEGIN; {}", note("billing", "a", Some("55P03")))).await;
        handler.batch_execute("COMMIT").await.unwrap();
        db.run("COMMIT").await;

        assert_all_is_well(&db).await;
        assert!(db.value::<bool>(&note("billing", "a", Some("55P03"))).await, "{isolation}");
    }
}

#[tokio::test]
async fn ignoring_a_message_ends_its_failure_only_for_that_consumer() {
    let db = Database::fresh().await;
    keep_failing(&db, &[("billing", "a", "no_handler"), ("mailer", "a", "no_handler")]).await;
    assert!(db.value::<bool>(&note("billing", "a", None).replace("false", "true")).await);
    assert_eq!(troubled(&db).await, [&["mailer"][..], &[]]);
}

#[tokio::test]
async fn a_handled_message_does_not_fail_again_when_its_inbox_row_expires() {
    let db = Database::fresh().await;
    keep_failing(&db, &[("billing", "a", "KeyError"), ("mailer", "a", "KeyError")]).await;
    db.run(&receive("billing", "a").replace("70 days", "1 us")).await;
    assert_eq!(db.value::<i32>("SELECT outbox.purge_inbox()").await, 1);
    assert_eq!(troubled(&db).await, [&["mailer"][..], &[]]);
}

#[tokio::test]
async fn the_purge_deletes_handled_and_forgotten_failures_and_keeps_the_others() {
    let db = Database::fresh().await;
    keep_failing(&db, &[("returned", "a", "E")]).await;
    age(&db, "26 days").await;
    assert_all_is_well(&db).await;
    db.run(&note("returned", "a", Some("E"))).await;
    assert_eq!(troubled(&db).await, [&[][..], &["returned"]]);

    keep_failing(&db, &[("forgotten", "a", "E"), ("handled", "a", "E"), ("given_up", "a", "E")])
        .await;
    db.run("UPDATE outbox.inbox_failure SET last_failed_at = now() - interval '29 days' WHERE consumer = 'forgotten'").await;
    db.run(&receive("handled", "a")).await;
    db.run("SELECT outbox.give_up('given_up', ARRAY[md5('a')::uuid], 'ada', '{}', 'void')").await;
    db.run("SELECT outbox.purge_inbox()").await;
    let left = "SELECT string_agg(consumer, ' ' ORDER BY consumer) FROM outbox.inbox_failure";
    assert_eq!(db.value::<String>(left).await, "given_up returned");
}

#[tokio::test]
async fn a_new_failure_deletes_those_that_are_over_and_never_waits_or_fails_for_that() {
    let db = Database::fresh().await;
    let consumers = ["forgotten", "given_up", "handled", "locked", "open"];
    keep_failing(&db, &consumers.map(|consumer| (consumer, "a", "E"))).await;
    db.run("UPDATE outbox.inbox_failure SET last_failed_at = now() - interval '29 days' WHERE consumer = 'forgotten'").await;
    db.run("SELECT outbox.give_up('given_up', ARRAY[md5('a')::uuid], 'ada', '{}', 'void')").await;
    db.run(&receive("handled", "a")).await;
    db.run(&receive("locked", "a")).await;
    let other = db.connect().await;
    let lock = "BEGIN; SELECT FROM outbox.inbox_failure WHERE consumer = 'locked' FOR UPDATE";
    other.batch_execute(lock).await.unwrap();

    db.run(&note("new", "a", Some("E"))).await;
    let left = "SELECT string_agg(consumer, ' ' ORDER BY consumer) FROM outbox.inbox_failure";
    assert_eq!(db.value::<String>(left).await, "given_up locked new open");

    db.run("DROP FUNCTION outbox.purge_failures").await;
    db.run(&note("newer", "a", Some("E"))).await;
    assert_eq!(db.value::<String>(left).await, "given_up locked new newer open");
}

#[tokio::test]
async fn another_inbox_id_ends_only_its_consumers_record_even_if_the_message_is_a_copy() {
    let db = Database::fresh().await;
    let error = "no_message_id";
    keep_failing(&db, &[("billing", "sqs", error), ("mailer", "sqs", error)]).await;
    db.run(&receive("billing", "a")).await;

    for (consumer, name) in [("billing", "a"), ("mailer", "sqs")] {
        db.run(&note(consumer, name, None).replace("false)", "false, md5('sqs')::uuid)")).await;
    }
    assert_eq!(troubled(&db).await, [&["mailer"][..], &[]]);
}

#[tokio::test]
async fn a_success_neither_reads_nor_locks_the_failures() {
    let db = Database::fresh().await;
    keep_failing(&db, &[("billing", "a", "KeyError")]).await;
    let other = db.connect().await;
    other.batch_execute("BEGIN; LOCK outbox.inbox_failure").await.unwrap();

    db.run("SET lock_timeout = 1").await;
    for name in ["a", "b"] {
        assert!(db.value::<bool>(&receive("billing", name)).await);
    }
    assert!(db.value::<bool>("SELECT outbox.receive('billing', gen_random_uuid())").await);
}

#[tokio::test]
async fn many_failures_of_one_consumer_hide_neither_an_old_one_nor_another_consumers() {
    let db = Database::fresh().await;
    // The oldest were handled since, or have failed only once.
    db.run(
        "INSERT INTO outbox.inbox_failure (consumer, inbox_id, message_id, message_type, error_type, n_failures, first_failed_at)
         SELECT 'billing', md5(i::text)::uuid, md5(i::text)::uuid, 't' || i % 150, 'E', 1 + i % 2, now() - interval '9 days'
         FROM generate_series(1, 4000) AS i;
         INSERT INTO outbox.inbox (consumer, message_id) SELECT consumer, inbox_id FROM outbox.inbox_failure WHERE n_failures = 2",
    )
    .await;
    assert_eq!(troubled(&db).await, [&[][..], &["billing"]]);
    keep_failing(&db, &[("billing", "a", "KeyError"), ("mailer", "b", "Timeout")]).await;

    assert_eq!(troubled(&db).await[0], ["billing", "mailer"]);
    let Status { failing, notes, .. } = status(&db).await;
    assert!(failing.iter().all(|of| of.is_cut == (of.consumer == "billing")));
    assert!(notes.iter().any(|note| note.code == "more_failures"), "{notes:?}");
}

#[tokio::test]
async fn only_a_database_without_messages_and_relay_runs_counts_as_a_consumers() {
    let db = Database::fresh().await;
    let has_only_consumers = async || status(&db).await.has_only_consumers;
    assert!(!has_only_consumers().await);
    db.run(&note("billing", "a", Some("E"))).await;
    assert!(has_only_consumers().await);

    db.pending(1).await;
    assert!(!has_only_consumers().await);
    db.run("DELETE FROM outbox.message; SELECT outbox.record_run('relay', 'test', 1, NULL, '{}')")
        .await;
    assert!(!has_only_consumers().await);
}

#[tokio::test]
async fn show_has_a_line_for_each_consumer_of_that_message() {
    let db = Database::fresh().await;
    keep_failing(&db, &[("billing", "a", "KeyError"), ("ledger", "a", "E"), ("other", "b", "E")])
        .await;
    for statement in [receive("ledger", "a"), receive("mailer", "a"), receive("other", "c")] {
        db.run(&statement).await;
    }
    let expected = ["billing failing", "ledger handled", "mailer handled"];
    assert_eq!(states(&db, json!({"message_id": id_of(&db, "a").await})).await, expected);

    // A replay's copy with the same ids is received under its original's.
    db.pending(2).await;
    db.run(
        "UPDATE outbox.message SET message_id = md5('a')::uuid WHERE id = 1;
         UPDATE outbox.message SET sent_as = md5('a')::uuid WHERE id = 2",
    )
    .await;
    for id in [1, 2] {
        assert_eq!(states(&db, json!({ "id": id })).await, expected);
    }
}

#[tokio::test]
async fn show_and_give_up_tell_two_sources_with_the_same_message_id_apart() {
    let db = Database::fresh().await;
    let id = id_of(&db, "a").await;
    let key = |source: &str| {
        let attribute = |value: &str| json!({"dataType": "String", "stringValue": value});
        let record = json!({"messageId": "1", "body": "{}", "messageAttributes": {
            "message_id": attribute(&id.to_string()), "outbox_source": attribute(source)}});
        Message::read(&serde_json::from_value(record).unwrap()).unwrap().inbox_id()
    };
    for source in ["acme", "globex"] {
        let key = key(source);
        let fail = format!(
            "SELECT outbox.note_failure('billing', '{key}', '{id}', '{source}', 't', '{source}', 1, false)"
        );
        db.run(&fail).await;
    }
    db.run(&format!("SELECT outbox.receive('billing', '{}')", key("initech"))).await;

    let by_id =
        json!({"command": "give_up", "consumer": "billing", "message_id": id, "reason": "r"});
    let by_id: Request = serde_json::from_value(by_id).unwrap();
    let refusal = Box::pin(by_id.run(&db.store(), "ada", TimeLimits::default())).await.unwrap_err();
    assert!(refusal.to_string().contains(r#""acme", "globex""#), "{refusal}");

    let globex = status(&db).await.failing.pop().unwrap().selection;
    assert_eq!(globex.sent_by.as_deref(), Some("globex"));
    assert_eq!(give_up::run(&db, json!(globex)).await.given_up, 1);
    for (source, state) in [("acme", "failing"), ("globex", "given_up"), ("initech", "handled")] {
        let show = json!({"message_id": id, "sent_by": source});
        assert_eq!(states(&db, show).await, [format!("billing {state}")]);
    }
}
