//! Verbs that make messages ready to send wake the relay.
//!
//! A *wake* is a small SQS message that starts a relay run.

use std::io::Write;

use outbox_tests::{Database, Queue};

use super::command;

/// Counts up to ten wakes. `Queue::received` reads only messages with a message id.
pub(crate) async fn n_wakes(queue: &Queue) -> usize {
    let sqs = aws_sdk_sqs::Client::new(&Queue::sdk_config());
    let receive = sqs.receive_message().queue_url(queue.url()).max_number_of_messages(10);
    receive.send().await.unwrap().messages().len()
}

/// Runs `outbox` with a wake queue and one message on its input. Returns its exit code and its
/// standard error.
async fn run(db: &Database, queue_url: &str, args: &str) -> (Option<i32>, String) {
    let (input, mut writer) = std::io::pipe().unwrap();
    writer.write_all(br#"{"destination":"orders","message_type":"t","payload":"p"}"#).unwrap();
    drop(writer);
    let mut command = command(&db.url(), &args.split(' ').collect::<Vec<_>>());
    command.env("OUTBOX_WAKE_QUEUE_URL", queue_url).env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    let output = command.stdin(input).output().await.unwrap();
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

#[tokio::test]
async fn a_verb_wakes_the_relay_only_if_it_may_have_made_messages_ready() {
    let (db, woken, unused) = tokio::join!(Database::fresh(), Queue::standard(), Queue::standard());
    db.pending(2).await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused'").await;
    for (args, code, queue) in [
        ("enqueue --file /dev/null", 0, &unused),
        ("enqueue --file -", 0, &woken),
        ("redrive 1 --dry-run", 0, &unused),
        ("redrive 1 --reason r", 0, &woken),
        ("redrive 1 --reason r", 1, &unused),
        ("discard 2 --reason r --yes", 0, &woken),
        ("pause --reason r", 0, &unused),
        ("resume --reason r", 0, &woken),
        ("resume --reason r", 1, &unused),
    ] {
        assert_eq!(run(&db, queue.url(), args).await, (Some(code), String::new()), "{args}");
    }
    assert_eq!((n_wakes(&woken).await, n_wakes(&unused).await), (4, 0));
}

#[tokio::test]
async fn a_failed_wake_is_reported_and_does_not_fail_the_verb() {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    let (code, output) = run(&db, &format!("{}-deleted", queue.url()), "enqueue --file -").await;
    assert_eq!((code, db.count("pending").await), (Some(0), 1));
    assert!(output.contains("could not send to the wake queue"), "{output}");
}

#[tokio::test]
async fn without_a_wake_queue_an_operator_is_warned_of_a_slow_timer() {
    let db = Database::fresh().await;
    for (seconds, is_warned) in [(60, false), (3_600, true)] {
        let report = format!("jsonb_build_object('interval_seconds', {seconds})");
        db.run(&format!("SELECT outbox.record_run('relay', 'test', 1, NULL, {report})")).await;
        run(&db, "", "pause --reason r").await;
        let (code, output) = run(&db, "", "resume --reason r").await;
        assert_eq!(
            (code, output.contains("OUTBOX_WAKE_QUEUE_URL")),
            (Some(0), is_warned),
            "{output}"
        );
    }
}
