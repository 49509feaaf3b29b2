//! On a terminal, a command's logs are text like its output. In a pipe they are JSON, for a log
//! collector. Only a terminal is asked for confirmation.

use outbox_tests::{Database, Process, eventually};
use tokio::process::Command;

use super::command;

const OPERATOR: &str = r"
import os, pty, subprocess, sys
def read(terminal):
    text = os.read(terminal, 65536)
    if b'?' in text:
        subprocess.run(sys.argv[2], shell=True, check=True)
        os.write(terminal, sys.argv[1].encode() + b'\n')
    return text
sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[3:], read)))";

/// Runs the command on a pseudo-terminal, and confirms its question after a second.
pub(crate) fn on_a_terminal(command: &Command) -> Command {
    answering(command, "y", "sleep 1")
}

/// Runs the command on a pseudo-terminal. At each question, it runs the shell command `meanwhile`,
/// and then types the answer.
pub(crate) fn answering(command: &Command, answer: &str, meanwhile: &str) -> Command {
    let command = command.as_std();
    let mut python = Command::new("python3");
    python.args(["-c", OPERATOR, answer, meanwhile]);
    python.arg(command.get_program()).args(command.get_args());
    python.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).kill_on_drop(true);
    python.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    python
}

/// The relay logs an error for the dead message, and then prints its summary.
async fn drain_of_a_message_that_dies(db: &Database) -> Command {
    db.run("SELECT outbox.enqueue('orders', 'placed', repeat('x', 2000))").await;
    let mut relay = command(&db.url(), &["relay", "--until-drained"]);
    let orders =
        r#"{"orders": {"target": "arn:aws:sqs:us-east-1:000000000000:orders", "max_bytes": 1024}}"#;
    relay.env("OUTBOX_DESTINATIONS", orders);
    relay
}

#[tokio::test]
async fn a_log_line_is_a_sentence_on_a_terminal_and_json_in_a_pipe() {
    let db = Database::fresh().await;
    let is_json = |line: &str| serde_json::from_str::<serde_json::Value>(line).is_ok();

    let relay = on_a_terminal(&drain_of_a_message_that_dies(&db).await);
    let shown = Process::start(relay).ended().await.output;
    let sentence = r#"outbox: message is dead (message 1, destination "orders", code "too_large")"#;
    assert!(shown.contains(sentence) && !shown.contains("ERROR"), "{shown}");

    let mut relay = drain_of_a_message_that_dies(&db).await;
    relay.env("OUTBOX_LOG_LEVEL", "error");
    let shown = Process::start(on_a_terminal(&relay)).ended().await.output;
    assert!(
        shown.lines().any(|line| line.contains("ERROR") && line.contains("too_large")),
        "{shown}"
    );
    assert!(!shown.lines().any(is_json), "{shown}");

    let piped = Process::start(drain_of_a_message_that_dies(&db).await).ended().await.output;
    assert!(piped.lines().any(|line| is_json(line) && line.contains("too_large")), "{piped}");
}

#[tokio::test]
async fn an_age_does_not_move_while_the_operator_reads_the_count() {
    for (verb, sent_at, question) in
        [("discard --pending", "NULL", "Delete"), ("replay --ids new", "now()", "would replay")]
    {
        let db = Database::fresh().await;
        let values =
            format!("'orders', now() - interval '3603 s' + i * interval '0.5 s', {sent_at}");
        db.fill(300, "destination, created_at, dispatched_at", &values).await;
        let args = format!("{verb} --destination orders --until 1h --reason r");
        let asking = on_a_terminal(&command(&db.url(), &args.split(' ').collect::<Vec<_>>()));
        let shown = Process::start(asking).ended().await.output;
        let n_done: i64 = db.value("SELECT n_messages::bigint FROM outbox.audit").await;
        assert!(shown.contains(&format!("{question} {n_done} messages")), "{shown}");
    }
}

#[tokio::test]
async fn a_yes_ends_the_pause_that_was_shown_and_a_newer_one_gets_its_own_question() {
    let db = Database::fresh().await;
    crate::operations::pause(&db.store(), "orders", "dana", "ledger").await;
    // The confirmed resume waits for this transaction, which replaces the pause.
    let eve = db.connect().await;
    let replace = "BEGIN; UPDATE outbox.destination SET paused_at = now(), paused_by = 'eve'";
    eve.batch_execute(replace).await.unwrap();
    let resume = command(&db.url(), &["resume", "orders", "--reason", "r"]);
    let asking = Process::start(on_a_terminal(&resume));
    db.lock_waits(1).await;
    eve.batch_execute("COMMIT").await.unwrap();

    let ended = asking.ended().await;
    for text in ["paused by dana ", "paused by eve ", "this ended the pause by eve "] {
        assert!(ended.output.contains(text), "{}", ended.output);
    }
    assert_eq!((ended.code, ended.output.matches("End it?").count()), (Some(0), 2));
}

/// Nobody is asked then, so a change could take a message that has arrived since the count.
#[tokio::test]
async fn a_count_of_zero_starts_no_change_and_still_reports_skipped_messages() {
    let db = Database::fresh().await;
    db.fill(2, "destination, attempts", "'orders', 1").await;
    db.run(
        "UPDATE outbox.message SET claim_token = gen_random_uuid(), claimed_by = 'relay', locked_until = now() + interval '1 hour' WHERE id = 2;
         CREATE FUNCTION public.refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'unconfirmed'; END $$;
         CREATE TRIGGER refuse BEFORE UPDATE OR DELETE ON outbox.message EXECUTE FUNCTION public.refuse()",
    )
    .await;

    for (args, expected) in [
        ("discard --pending 1 2 3", ["skipped 2 messages", "1 of the ids matched no pending"]),
        ("redrive --pending --destination orders --to new", ["moved 0", "skipped 2 messages"]),
        ("discard --all", ["discarded 0", "no dead message matches"]),
    ] {
        let args: Vec<_> = args.split(' ').chain(["--reason", "r"]).collect();
        let ended = Process::start(on_a_terminal(&command(&db.url(), &args))).ended().await;
        assert!(expected.iter().all(|text| ended.output.contains(text)), "{}", ended.output);
        assert_eq!(ended.code, Some(1), "{}", ended.output);
    }
}

#[tokio::test]
async fn a_replay_leaves_out_what_is_sent_while_the_operator_reads_the_count() {
    let db = Database::fresh().await;
    let values = "'orders', now() - interval '1 hour', now() + (i - 6) * interval '0.5 s'";
    db.fill(300, "destination, created_at, dispatched_at", values).await;
    let args = ["replay", "--ids", "new", "--destination", "orders", "--reason", "r"];
    let shown = Process::start(on_a_terminal(&command(&db.url(), &args))).ended().await.output;
    let n_done: i64 = db.value("SELECT n_messages::bigint FROM outbox.audit").await;
    assert!(shown.contains(&format!("would replay {n_done} messages")), "{shown}");
}

#[tokio::test]
async fn the_question_names_the_scheduled_messages_and_the_tried_ones_that_it_leaves_out() {
    let db = Database::fresh().await;
    let values = "'orders', CASE WHEN i <= 2 THEN now() + interval '7 days' END, (i = 5)::integer";
    db.fill(5, "destination, available_at, attempts", values).await;
    let args = ["discard", "--pending", "--destination", "orders", "--reason", "r"];
    let shown = Process::start(on_a_terminal(&command(&db.url(), &args))).ended().await.output;
    for text in ["2 of them are scheduled for later", "leaves out 1 message", "Delete 4 messages"] {
        assert!(shown.contains(text), "{shown}");
    }
}

#[tokio::test]
async fn the_question_names_the_types_as_text_and_the_held_messages_that_a_discard_releases() {
    let db = Database::fresh().await;
    let values =
        r"'orders', 'g' || i % 12, CASE WHEN i = 1 THEN E'a\n\x1b[2J\u202e' ELSE 'type' || i END";
    db.run(&format!(
        "INSERT INTO outbox.message (destination, message_group, message_type, payload)
         SELECT {values}, '{{}}' FROM generate_series(1, 15) AS i ORDER BY i;
         UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id <= 12"
    ))
    .await;
    let args = ["discard", "--all", "--reason", "r"];
    let shown = Process::start(on_a_terminal(&command(&db.url(), &args))).ended().await.output;
    for text in [
        r"a\n\u{1b}[2J\u{202e} ",
        "(2 other types)",
        "releases 3 held messages",
        "Delete 12 messages",
    ] {
        assert!(shown.contains(text), "{shown}");
    }
}

/// Each destination is a batch. The signal comes while the second one waits.
#[tokio::test]
async fn an_interrupted_redrive_ends_after_its_batch_and_says_what_it_has_done() {
    let db = Database::fresh().await;
    db.fill(4, "destination, dead_at, dead_reason", "'d' || i, now(), 'refused'").await;
    db.hold_updates("NEW.id = 2").await;
    let mut redrive = command(&db.url(), &["redrive", "--all", "--reason", "r", "--yes"]);
    redrive.env("OUTBOX_LOG_LEVEL", "info");
    let redrive = Process::start(redrive);
    db.lock_waits(1).await;
    redrive.interrupt();
    eventually("the signal", async || redrive.output().find("stopping")).await;
    db.let_writes_go().await;

    let ended = redrive.ended().await;
    assert!(ended.output.contains("messages redriven so far: 2 "), "{}", ended.output);
    assert_eq!((ended.code, db.count("dead").await), (Some(1), 2));
}
