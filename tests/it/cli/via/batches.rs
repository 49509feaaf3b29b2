//! A redrive or a discard continues over several invocations. A batch has one destination and at
//! most 5,000 messages.

use outbox_tests::LambdaAnswer::{Refuse, Run};
use outbox_tests::{Database, Function, LambdaAnswer, ScriptedLambda};

use super::{MARK_ALL_DEAD, admin, via};
use crate::cli::sentence;

/// An admin function whose deadline margin equals its timeout, so each invocation does one batch.
async fn one_batch_admin(db: &Database, answers: &[LambdaAnswer]) -> (Function, ScriptedLambda) {
    admin(&db.url_as("outbox_admin").await, &[("OUTBOX_DEADLINE_MARGIN_MS", "60000")], answers)
        .await
}

async fn three_dead_batches() -> Database {
    let db = Database::fresh().await;
    db.insert(3, "'d' || i", "NULL").await;
    db.run(MARK_ALL_DEAD).await;
    db
}

/// The rate applies to each destination separately.
#[tokio::test]
async fn a_redrive_keeps_its_operation_id_and_rate_across_invocations() {
    let db = Database::fresh().await;
    let values = "CASE WHEN i > 5002 THEN 'b' ELSE 'a' END, now(), 'refused'";
    db.fill(5_004, "destination, dead_at, dead_reason", values).await;
    let (_function, lambda) = one_batch_admin(&db, &[Run]).await;
    let ended = via(&lambda, "redrive --all --rate 10 --reason r --yes").await;
    assert_eq!((ended.output.as_str(), ended.code), ("redrove 5004 messages\n", Some(0)));
    assert_eq!(lambda.invoked().len(), 3);
    let starts = "SELECT count(DISTINCT available_at - (id - 1) % 5002 * interval '100 ms') FROM outbox.message";
    assert_eq!(db.value::<i64>(starts).await, 1);
    let operations = "SELECT count(DISTINCT selection ->> 'operation') FROM outbox.audit";
    assert_eq!(db.value::<i64>(operations).await, 1);
}

#[tokio::test]
async fn a_redrive_ends_although_its_messages_die_again_at_once() {
    let db = three_dead_batches().await;
    db.run(
        "CREATE FUNCTION die() RETURNS trigger LANGUAGE plpgsql AS
             $$ BEGIN NEW.dead_at = now(); NEW.dead_reason = 'refused'; RETURN NEW; END $$;
         CREATE TRIGGER die BEFORE UPDATE ON outbox.message FOR EACH ROW WHEN (NEW.dead_at IS NULL) EXECUTE FUNCTION die()",
    )
    .await;
    let (_function, lambda) = one_batch_admin(&db, &[Run]).await;
    // With --to, the messages die again in a destination that the redrive has not reached yet.
    for (args, expected) in [("--all", "redrove 3 messages"), ("--all --to z", "moved 3 messages")]
    {
        let ended = via(&lambda, &format!("redrive {args} --reason r --yes")).await;
        assert!(ended.output.starts_with(expected), "{}", ended.output);
        assert_eq!((ended.code, db.count("dead").await), (Some(0), 3));
    }
}

#[tokio::test]
async fn a_discard_continues_past_a_batch_that_is_locked() {
    // Each batch takes one invocation, and counting the given ids another.
    for (selection, n_invocations) in [("--all", 3), ("1 2 3", 4), ("--pending 4 5 6", 4)] {
        let db = three_dead_batches().await;
        db.insert(3, "'d' || i", "NULL").await;
        let other = db.connect().await;
        other
            .batch_execute("BEGIN; SELECT FROM outbox.message WHERE id IN (1, 4) FOR UPDATE")
            .await
            .unwrap();
        let (_function, lambda) = one_batch_admin(&db, &[Run]).await;
        let ended = via(&lambda, &format!("discard {selection} --reason r --yes")).await;
        assert!(ended.output.starts_with("discarded 2 messages\nskipped 1 "), "{}", ended.output);
        assert_eq!((ended.code, lambda.invoked().len()), (Some(1), n_invocations));
    }
}

#[tokio::test]
async fn a_failed_invocation_reports_what_the_earlier_ones_did() {
    let db = three_dead_batches().await;
    let (_function, lambda) =
        one_batch_admin(&db, &[Run, Run, Refuse(429, "TooManyRequestsException")]).await;
    let ended = via(&lambda, "redrive --all --reason r --yes").await;
    let operation: String =
        db.value("SELECT min(selection ->> 'operation') FROM outbox.audit").await;
    let so_far = format!("redriven so far: 2 (operation {operation}");
    assert!(sentence(&ended).contains(&so_far), "{}", ended.output);
    assert_eq!((ended.code, db.count("dead").await), (Some(3), 1));
}
