//! The guard of `outbox.receive_for`, which refuses a handler's `COMMIT` and its own `receive`.

use std::time::Duration;

use outbox_consumer::{Message, Transaction};

use super::{batch, counts, effects, event, execute, handler, in_a_minute, set_up};

#[tokio::test]
async fn receive_raises_only_for_the_row_that_its_transaction_guards() {
    let (db, _) = set_up().await;
    let receive =
        |name: &str, id: &str| format!("SELECT outbox.receive('{name}', md5('{id}')::uuid)");
    let receive_for = "SELECT outbox.receive_for('it''s', md5('a')::uuid, NULL, guard => true)";

    let consumer = db.login_as("outbox_consumer").await;
    for prepare in ["", "REVOKE EXECUTE ON FUNCTION set_config FROM PUBLIC"] {
        db.run(&format!("BEGIN; {prepare}; SET LOCAL ROLE {consumer}")).await;
        assert!(db.value::<bool>(receive_for).await);

        for other in [receive("it''s", "b"), receive("mail", "a")] {
            assert!(db.value::<bool>(&other).await);
            assert!(!db.value::<bool>(&other).await);
        }
        for same in [&*receive("it''s", "a"), receive_for] {
            let sql = format!("SAVEPOINT again; {same}");
            let error = db.client.batch_execute(&sql).await.unwrap_err();
            let error = error.as_db_error().unwrap();
            assert_eq!(error.code().code(), "OB004");
            assert!(error.message().contains("remove the call"), "{error}");
            db.run("ROLLBACK TO again").await;
        }

        db.run("CLOSE outbox_inbox").await;
        assert!(!db.value::<bool>(&receive("it''s", "a")).await);
        db.run("ROLLBACK").await;
    }
}

#[tokio::test]
async fn a_handler_that_receives_its_own_message_fails_with_or_without_keeping() {
    let (db, plain) = set_up().await;
    let as_before = async |transaction: &mut Transaction<'_>, message: &Message| {
        if outbox_producer::receive(&*transaction, "test", message.inbox_id()).await? {
            handler(transaction, message).await?;
        }
        Ok::<_, outbox_consumer::HandlerError>(())
    };

    for inbox in [plain.clone(), plain.keeping(Duration::from_hours(1))] {
        let records = batch(["a"]);
        let refused = inbox.consume(event(&records), in_a_minute(), as_before).await;
        assert_eq!(refused.counts, counts(0, 0, 1, 0));
        inbox.consume(event(&records), in_a_minute(), handler).await.into_result().unwrap();
    }
    assert_eq!(effects(&db).await, ["a", "a"]);
}

#[tokio::test]
async fn a_handler_cannot_commit_half_of_its_work() {
    let (db, plain) = set_up().await;
    let records = batch(["INSERT INTO effect VALUES ('half'); COMMIT; SELECT 1 / 0"]);
    for inbox in [plain.clone(), plain.clone().keeping(Duration::from_hours(1)), plain] {
        let response = inbox.consume(event(&records), in_a_minute(), execute).await;
        assert_eq!(response.counts, counts(0, 0, 1, 0));
    }
    assert!(effects(&db).await.is_empty());
}

#[tokio::test]
async fn no_handler_runs_if_the_login_may_not_set_the_guard_or_the_deadline() {
    for function in ["receive_for", "do_receive_for", "limit_time"] {
        let (db, inbox) = set_up().await;
        db.run(&format!("REVOKE EXECUTE ON FUNCTION outbox.{function} FROM outbox_consumer")).await;
        let response = inbox.consume(event(&batch(["a"])), in_a_minute(), handler).await;
        assert_eq!(response.counts, counts(0, 0, 1, 0), "{function}");
        assert!(effects(&db).await.is_empty(), "{function}");
    }
}
