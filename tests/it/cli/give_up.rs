//! `outbox status`, `show` and `give-up` on a consumer's database.

use outbox_tests::{Database, Process, eventually};

use super::terminal::on_a_terminal;
use super::{command, outbox, sentence};
use crate::operations::failures::{id_of, keep_failing, receive};

async fn expect(db: &Database, args: &str, code: i32, texts: &[&str]) -> String {
    let ended = outbox(&db.url(), &args.split(' ').collect::<Vec<_>>()).await;
    assert_eq!(ended.code, Some(code), "{args}: {}", ended.output);
    let output = ended.output.split_whitespace().collect::<Vec<_>>().join(" ");
    for text in texts {
        assert!(output.contains(text), "{args} lacks {text:?}:\n{}", ended.output);
    }
    output
}

#[tokio::test]
async fn status_names_a_failing_consumer_and_is_healthy_after_the_give_up() {
    let db = Database::fresh().await;
    keep_failing(&db, &[("billing", "a", "KeyError")]).await;
    db.run(&receive("mailer", "a")).await;
    let id = id_of(&db, "a").await;
    let (give_up, show) =
        (format!("give-up --consumer billing --message-id {id}"), format!("show {id}"));

    let problem =
        "billing has been failing for 3 d 0 h: 1 message of type order.placed.v1, with KeyError";
    let screen = expect(&db, "status", 1, &[problem, "fix the handler", &give_up]).await;
    assert!(!screen.contains("relay") && !screen.contains("purge"), "{screen}");
    expect(
        &db,
        &show,
        0,
        &["billing: failing since", "2 times with KeyError", "mailer: handled at"],
    )
    .await;

    expect(&db, &format!("{give_up} --reason void"), 2, &["pass --yes"]).await;
    expect(&db, &format!("{give_up} --dry-run"), 0, &["would give up 1 message for billing"]).await;
    let confirmed = format!("{give_up} --reason void --yes --operator ada");
    expect(&db, &confirmed, 0, &["gave up 1 message for billing"]).await;
    expect(&db, &confirmed, 1, &["no failing message of billing matches"]).await;

    let screen = expect(&db, "status", 0, &["healthy", "no message is failing"]).await;
    assert!(!screen.contains("relay"), "{screen}");
    expect(&db, &show, 0, &["billing: given up at", " by ada", ": void"]).await;
    expect(
        &db,
        &format!("show {}", id_of(&db, "b").await),
        1,
        &["no such message", "add --sent-by SOURCE"],
    )
    .await;
}

#[tokio::test]
async fn the_suggested_command_works_in_a_shell_whatever_the_names_are() {
    let db = Database::fresh().await;
    let (consumer, error) = ("-it''s $(mine)", "Key\u{1b}[2J Error");
    keep_failing(&db, &[(consumer, "a", error), (consumer, "b", error), (consumer, "c", "Other")])
        .await;
    let screen = outbox(&db.url(), &["status"]).await.stdout;
    assert!(!screen.contains('\u{1b}'), "{screen:?}");

    let suggested = screen.lines().find_map(|line| line.split_once("outbox give-up ")).unwrap().1;
    let program = command(&db.url(), &[]);
    let mut shell = tokio::process::Command::new("bash");
    shell
        .args(["-c", &format!("\"$0\" give-up {suggested} --yes")])
        .arg(program.as_std().get_program());
    shell.env_clear().env("OUTBOX_DATABASE_URL", db.url());
    let ended = Process::start(shell).ended().await;
    assert!(ended.stdout.starts_with("gave up 2 messages"), "{}", ended.output);
    assert_eq!(db.value::<String>("SELECT error_type FROM outbox.failing").await, "Other");
}

#[tokio::test]
async fn a_terminal_shows_the_count_and_asks() {
    let db = Database::fresh().await;
    keep_failing(&db, &[("billing", "a", "KeyError"), ("billing", "b", "KeyError")]).await;
    let give_up = command(
        &db.url(),
        &["give-up", "--consumer", "billing", "--code", "KeyError", "--reason", "void"],
    );
    let ended = Process::start(on_a_terminal(&give_up)).ended().await;
    for text in ["order.placed.v1, KeyError", "Give them up?", "gave up 2 messages"] {
        assert!(ended.output.contains(text), "{}", ended.output);
    }
}

#[tokio::test]
async fn it_waits_for_a_running_handler_and_takes_the_message_if_that_fails() {
    let db = Database::fresh().await;
    keep_failing(&db, &[("billing", "running", "E"), ("billing", "idle", "E")]).await;
    let handler = db.connect().await;
    handler.batch_execute(&format!("BEGIN; {}", receive("billing", "running"))).await.unwrap();

    let args = ["give-up", "--consumer", "billing", "--code", "E", "--reason", "void", "--yes"];
    let waiting = Process::start(command(&db.url(), &args));
    let has_begun = "SELECT EXISTS (SELECT FROM outbox.audit)";
    eventually("the first step", || async { db.value::<bool>(has_begun).await.then_some(()) })
        .await;
    handler.batch_execute("ROLLBACK").await.unwrap();

    let ended = waiting.ended().await;
    assert!(
        ended.code == Some(0) && ended.stdout.contains("gave up 2 messages"),
        "{}",
        ended.output
    );
}

/// The signal comes while the first step waits to write its audit row.
#[tokio::test]
async fn an_interrupted_one_says_what_it_has_given_up() {
    let db = Database::fresh().await;
    keep_failing(&db, &[("billing", "running", "E"), ("billing", "idle", "E")]).await;
    let handler = db.connect().await;
    handler.batch_execute(&format!("BEGIN; {}", receive("billing", "running"))).await.unwrap();
    db.hold_inserts().await;
    db.run(
        "CREATE TRIGGER hold BEFORE INSERT ON outbox.audit FOR EACH ROW EXECUTE FUNCTION hold()",
    )
    .await;

    let args = ["give-up", "--consumer", "billing", "--code", "E", "--reason", "void", "--yes"];
    let mut give_up = command(&db.url(), &args);
    give_up.env("OUTBOX_LOG_LEVEL", "info");
    let give_up = Process::start(give_up);
    db.lock_waits(1).await;
    give_up.interrupt();
    eventually("the signal", async || give_up.output().find("stopping")).await;
    db.let_writes_go().await;

    let ended = give_up.ended().await;
    assert!(ended.output.contains("interrupted; it gave up 1 message,"), "{}", ended.output);
    assert_eq!(ended.code, Some(1));
}

/// A script's unset variable must not select every message.
#[tokio::test]
async fn a_missing_or_empty_filter_or_reason_is_refused_before_connecting() {
    let nowhere = "postgres://nobody@127.0.0.1:1/nothing";
    for args in [
        ["--code", "", "--reason", "r"],
        ["--code", "E", "--reason", " "],
        ["--operator", "ada", "--reason", "r"],
    ] {
        let args = [&["give-up", "--consumer", "billing", "--yes"][..], &args].concat();
        let ended = outbox(nowhere, &args).await;
        assert_eq!(ended.code, Some(2), "{}", sentence(&ended));
    }
}
