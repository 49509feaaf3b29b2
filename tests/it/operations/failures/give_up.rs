//! Giving a failing message up.

use outbox_ops::{AuditPage, GivenUp};
use outbox_tests::Database;
use serde_json::{Value, json};

use super::{assert_all_is_well, id_of, keep_failing, note, receive, states, troubled};
use crate::operations::run_as;

/// One step for the consumer billing, with the login of an operator.
pub(super) async fn run(db: &Database, mut request: Value) -> GivenUp {
    request["command"] = json!("give_up");
    request["consumer"] = json!("billing");
    request["reason"] = json!("order is void");
    run_as(&db.store_as(&db.url_as("outbox_admin").await), "ada", request).await
}

async fn n_audit_rows(db: &Database) -> i64 {
    db.value("SELECT count(*) FROM outbox.audit").await
}

#[tokio::test]
async fn it_ends_the_matching_failures_of_one_consumer_with_an_audit_row() {
    let db = Database::fresh().await;
    let failures =
        [("billing", "a", "KeyError"), ("billing", "b", "Timeout"), ("mailer", "a", "KeyError")];
    keep_failing(&db, &failures).await;
    let id = id_of(&db, "a").await;
    let dry_run = run(&db, json!({"code": "KeyError", "dry_run": true})).await;
    assert_eq!((dry_run.matched, dry_run.given_up), (1, 0));
    for nothing in [json!({"type": "other"}), json!({"message_id": id, "code": "Timeout"})] {
        assert_eq!(run(&db, nothing).await.matched, 0);
    }
    assert_eq!(n_audit_rows(&db).await, 0);

    assert_eq!(run(&db, json!({"code": "KeyError", "type": "order.placed.v1"})).await.given_up, 1);

    let show = json!({ "message_id": id });
    assert_eq!(states(&db, show).await, ["billing given_up", "mailer failing"]);
    assert_eq!(troubled(&db).await[0], ["billing", "mailer"]);
    assert!(!db.value::<bool>(&receive("billing", "a")).await, "the handler must not run");
    assert!(db.value::<bool>(&note("billing", "a", Some("unreadable"))).await);
    let audit = "SELECT concat_ws('|', action, actor, reason, n_messages, selection - 'operation', details -> md5('a')::uuid::text)
                 FROM outbox.audit";
    let selection =
        r#"{"code": "KeyError", "consumer": "billing", "message_type": "order.placed.v1"}"#;
    let expected = format!("give_up|ada|order is void|1|{selection}|\"{id}\"");
    assert_eq!(db.value::<String>(audit).await, expected);
}

#[tokio::test]
async fn another_sources_message_with_the_same_id_keeps_failing() {
    let db = Database::fresh().await;
    db.run(
        "SELECT outbox.note_failure('billing', md5(source || n)::uuid, md5(n::text)::uuid, source, NULL, 'E', 1, false)
         FROM unnest('{acme, globex}'::text[]) AS source, generate_series(1, 3) AS n",
    )
    .await;

    assert_eq!(run(&db, json!({"code": "E", "sent_by": "acme"})).await.given_up, 3);

    let failing = "SELECT array_agg(source) FROM outbox.failing";
    assert_eq!(db.value::<Vec<String>>(failing).await, ["globex"; 3]);
}

#[tokio::test]
async fn a_duplicate_that_fails_at_the_same_moment_does_not_undo_it() {
    let db = Database::fresh().await;
    keep_failing(&db, &[("billing", "a", "KeyError")]).await;
    let operator = db.connect().await;
    let give_up = "SELECT outbox.give_up('billing', ARRAY[md5('a')::uuid], 'ada', '{}', 'void')";
    operator.batch_execute(&format!("BEGIN; {give_up}")).await.unwrap();

    // On a busy machine, this may time out instead, which must be as harmless.
    let (duplicate, fail) = (db.connect().await, note("billing", "a", Some("KeyError")));
    let commit = async {
        tokio::time::sleep(std::time::Duration::from_millis(150)).await;
        operator.batch_execute("COMMIT").await.unwrap();
    };
    let (_, ()) = tokio::join!(duplicate.batch_execute(&fail), commit);

    assert_all_is_well(&db).await;
    let show = json!({"message_id": id_of(&db, "a").await});
    assert_eq!(states(&db, show).await, ["billing given_up"]);
}

#[tokio::test]
async fn a_confirmed_one_takes_only_what_its_count_saw() {
    let db = Database::fresh().await;
    keep_failing(&db, &[("billing", "seen", "KeyError"), ("billing", "changes", "Timeout")]).await;
    db.run(&note("billing", "begun", None)).await;
    let by_code = run(&db, json!({"code": "KeyError", "dry_run": true})).await;
    let all = run(&db, json!({"dry_run": true})).await;
    assert_eq!((by_code.matched, all.matched), (1, 2));

    for name in ["seen", "changes", "new"] {
        db.run(&note("billing", name, Some("KeyError"))).await;
    }
    db.run(&note("billing", "begun", None)).await;

    assert_eq!(run(&db, json!({"code": "KeyError", "counted": by_code.counted})).await.given_up, 1);
    assert_eq!(
        run(&db, json!({"type": "order.placed.v1", "counted": all.counted})).await.given_up,
        0
    );
    let taken = db.value::<uuid::Uuid>("SELECT message_id FROM outbox.inbox").await;
    assert_eq!(taken, id_of(&db, "seen").await);
}

#[tokio::test]
async fn it_passes_a_running_handler_and_loses_only_to_its_commit() {
    for (end, n_given_up, state) in [("COMMIT", 0, "handled"), ("ROLLBACK", 1, "given_up")] {
        let db = Database::fresh().await;
        keep_failing(&db, &[("billing", "running", "E"), ("billing", "idle", "E")]).await;
        let handler = db.connect().await;
        handler.batch_execute(&format!("BEGIN; {}", receive("billing", "running"))).await.unwrap();

        let first = run(&db, json!({"code": "E"})).await;
        assert_eq!((first.given_up, first.left), (1, 1));
        handler.batch_execute(end).await.unwrap();
        let second = run(&db, json!({"code": "E", "counted": first.counted})).await;

        assert_eq!((second.given_up, second.left), (n_given_up, 0));
        let show = json!({"message_id": id_of(&db, "running").await});
        assert_eq!(states(&db, show).await, [format!("billing {state}")]);
        assert_all_is_well(&db).await;
    }
}

/// The busy messages have the most frequent error, so the search returns them first. They fill a
/// batch, and waiting for them takes longer than a step.
#[tokio::test]
async fn a_step_reaches_free_messages_behind_a_whole_batch_of_busy_ones() {
    let db = Database::fresh().await;
    db.run(
        "SELECT outbox.note_failure('billing', md5(i::text)::uuid, md5(i::text)::uuid, NULL, 't',
                                    CASE WHEN i <= 200 THEN 'Busy' ELSE 'Free' END, 1, false)
         FROM generate_series(1, 390) AS i",
    )
    .await;
    let handlers = db.connect().await;
    let hold = "BEGIN; SELECT outbox.receive_for('billing', md5(i::text)::uuid, '70 days') FROM generate_series(1, 200) AS i";
    handlers.batch_execute(hold).await.unwrap();

    let step = run(&db, json!({"type": "t"})).await;

    assert!(step.given_up > 0, "{step:?}");
    assert_eq!(step.given_up + step.left, 390);
}

#[tokio::test]
async fn many_messages_take_short_transactions_and_are_one_entry_of_the_audit() {
    let db = Database::fresh().await;
    db.run(
        "SELECT outbox.note_failure('billing', id, id, NULL, NULL, 'E', 1, false)
         FROM (SELECT gen_random_uuid() FROM generate_series(1, 450)) AS ids (id)",
    )
    .await;
    let mut step = run(&db, json!({"code": "E"})).await;
    while step.left > 0 {
        step = run(&db, json!({"code": "E", "counted": step.counted, "operation": step.operation}))
            .await;
    }

    assert_all_is_well(&db).await;
    assert!(n_audit_rows(&db).await >= 3);
    let page: AuditPage = run_as(&db.store(), "ada", json!({"command": "audit"})).await;
    assert_eq!(page.entries.iter().map(|entry| entry.n_messages).collect::<Vec<_>>(), [450]);
}
