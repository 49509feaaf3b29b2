//! What happens while `discard --save` runs. A proxy holds the command at one of its statements.

use std::fs;

use outbox_tests::proxy::{Proxy, Side, Trap};
use outbox_tests::{Database, Process, program_at};

use super::{Folder, MARK_ALL_DEAD, WAITING, export, n_messages, run};
use crate::cli::{outbox, sentence};

/// The command first tries reading and deleting without any message, so each comes once more.
const FIRST_READ: (&str, usize) = ("rows_to_save", 2);
const SECOND_READ: (&str, usize) = ("rows_to_save", 3);
const FIRST_BATCH: (&str, usize) = ("discard_saved_pending", 2);
const FIRST_DEAD_BATCH: (&str, usize) = ("discard_saved_dead", 2);

/// A discard that saves to the file `f`, and waits in a trap.
struct Held {
    process: Process,
    trap: Trap,
    _proxy: Proxy,
}

async fn held(
    db: &Database,
    folder: &Folder,
    selection: &str,
    (step, nth): (&str, usize),
    side: Side,
) -> Held {
    let (proxy, url) = Proxy::to_database(&db.url_as("outbox_admin").await).await;
    let trap = proxy.trap(step, nth, side);
    let process = Process::start(folder.discard(&url, selection, "f"));
    tokio::select! {
        () = trap.sprung() => {}
        ended = process.ended_at_last() => panic!("it ended before {step}: {}", ended.output),
    }
    Held { process, trap, _proxy: proxy }
}

/// Enough for several reads and two batches.
async fn backlog() -> (Database, Folder) {
    let db = Database::fresh().await;
    db.fill(5_100, "destination", "'orders'").await;
    (db, Folder::new())
}

async fn ids_left(db: &Database) -> Vec<i64> {
    db.value("SELECT ARRAY(SELECT id FROM outbox.message ORDER BY id)").await
}

#[tokio::test]
async fn a_waiting_message_that_changes_or_arrives_after_it_was_read_stays() {
    let (db, folder) = (Database::fresh().await, Folder::new());
    db.pending(6).await;
    let all = export(&db, "true").await;
    let Held { process, trap, _proxy } =
        held(&db, &folder, WAITING, FIRST_BATCH, Side::Request).await;
    assert_eq!(folder.read("f"), all, "the file is complete before the first batch");

    db.run(
        "UPDATE outbox.message SET payload = 'corrected' WHERE id = 1;
         UPDATE outbox.message SET attempts = 1, locked_until = now() + interval '1 hour' WHERE id = 2;
         UPDATE outbox.message SET dispatched_at = now() WHERE id = 3",
    )
    .await;
    db.pending(1).await;
    let correcting = db.connect().await;
    let correction = "BEGIN; UPDATE outbox.message SET payload = 'corrected' WHERE id = 4";
    correcting.batch_execute(correction).await.unwrap();
    trap.go_on();

    let ended = process.ended().await;
    let start = "saved 6 messages to f, including 4 that this discard did not delete\n\
                 discarded 2 messages\n4 messages no longer matched";
    assert!(ended.stdout.starts_with(start), "{}", ended.output);
    assert_eq!((ended.code, ids_left(&db).await), (Some(1), vec![1, 2, 3, 4, 7]));
}

#[tokio::test]
async fn a_dead_message_that_is_corrected_erased_or_redriven_after_it_was_read_stays() {
    let (db, folder) = (Database::fresh().await, Folder::new());
    db.pending(4).await;
    db.run(MARK_ALL_DEAD).await;
    let Held { process, trap, _proxy } =
        held(&db, &folder, "--all", FIRST_DEAD_BATCH, Side::Request).await;
    db.set_payloads("'corrected'", "id = 1").await;
    db.run("SELECT outbox.erase('{2}', 'bob', '{}', 'request')").await;
    outbox(&db.url(), &["redrive", "3", "--reason", "r"]).await;
    trap.go_on();
    assert_eq!((process.ended().await.code, ids_left(&db).await), (Some(1), vec![1, 2, 3]));
}

#[tokio::test]
async fn no_file_is_left_if_every_message_has_changed() {
    for step in [FIRST_READ, FIRST_BATCH] {
        let (db, folder) = (Database::fresh().await, Folder::new());
        db.pending(2).await;
        let Held { process, trap, _proxy } = held(&db, &folder, WAITING, step, Side::Request).await;
        db.set_payloads("'corrected'", "true").await;
        trap.go_on();
        let ended = process.ended().await;
        assert!(
            ended.stdout.starts_with("discarded 0 messages\n2 messages no longer matched"),
            "{}",
            ended.output
        );
        assert_eq!((ended.code, folder.names(), n_messages(&db).await), (Some(1), vec![], 2));
    }
}

#[tokio::test]
async fn a_file_that_somebody_creates_during_the_save_is_not_overwritten() {
    let (db, folder) = (Database::fresh().await, Folder::new());
    db.pending(1).await;
    let Held { process, trap, _proxy } =
        held(&db, &folder, WAITING, FIRST_READ, Side::Request).await;
    fs::write(folder.0.join("f"), "keep").unwrap();
    trap.go_on();
    let ended = process.ended().await;
    assert!(sentence(&ended).starts_with("f exists"), "{}", ended.output);
    assert_eq!((folder.read("f").as_str(), folder.names().len()), ("keep", 1));
    assert_eq!(n_messages(&db).await, 1);
}

/// A limit on the file's size makes a write fail, as a full disk does.
#[tokio::test]
async fn a_write_that_fails_removes_the_file_and_deletes_nothing() {
    // The smaller file fails only when its buffer is flushed.
    for n in [3, 100] {
        let (db, folder) = (Database::fresh().await, Folder::new());
        db.pending(n).await;
        let discard = folder.discard(&db.url(), WAITING, "f");
        let mut limited = program_at("/bin/sh".as_ref());
        limited.args(["-c", "trap '' XFSZ; ulimit -f 1; exec \"$@\"", "sh"]);
        limited.arg(discard.as_std().get_program()).args(discard.as_std().get_args());
        limited.env("OUTBOX_DATABASE_URL", db.url()).current_dir(&folder.0);

        let ended = run(limited).await;
        let error = sentence(&ended);
        assert!(error.starts_with("cannot write f: ") && error.ends_with("nothing was discarded"));
        assert_eq!((ended.code, folder.names(), n_messages(&db).await), (Some(1), vec![], n));
    }
}

#[tokio::test]
async fn after_ctrl_c_or_a_kill_during_the_save_the_same_command_can_be_repeated() {
    let (db, folder) = backlog().await;
    let all = export(&db, "true").await;

    let interrupted = held(&db, &folder, WAITING, SECOND_READ, Side::Request).await;
    interrupted.process.interrupt();
    let ended = interrupted.process.ended().await;
    assert_eq!(sentence(&ended), "interrupted; nothing was discarded");
    assert!(folder.names().is_empty());

    held(&db, &folder, WAITING, SECOND_READ, Side::Request).await.process.kill().await;
    let names = folder.names();
    assert!(matches!(&names[..], [name] if name.ends_with(".partial")), "{names:?}");

    assert_eq!(run(folder.discard(&db.url(), WAITING, "f")).await.code, Some(0));
    assert!(folder.read("f") == all && n_messages(&db).await == 0);
    let audit = "SELECT concat_ws(' ', count(*), count(DISTINCT selection ->> 'operation'), sum(n_messages))
                 FROM outbox.audit";
    assert_eq!(db.value::<String>(audit).await, "2 1 5100");
}

#[tokio::test]
async fn after_a_kill_between_two_batches_the_file_is_complete_and_status_suggests_another() {
    let (db, folder) = backlog().await;
    let all = export(&db, "true").await;
    let second_batch = (FIRST_BATCH.0, FIRST_BATCH.1 + 1);
    let Held { process, trap, _proxy } =
        held(&db, &folder, WAITING, second_batch, Side::Request).await;
    process.kill().await;
    trap.cut();
    assert!(folder.read("f") == all && n_messages(&db).await == 100);

    let status = outbox(&db.url(), &["status"]).await.stdout;
    let suggested = status.lines().find(|line| line.contains("outbox discard")).expect(&status);
    assert!(suggested.contains(" --save NEW_FILE "), "{suggested}");
}

#[tokio::test]
async fn the_file_stays_if_the_answer_to_the_first_batch_is_lost() {
    let (db, folder) = (Database::fresh().await, Folder::new());
    db.pending(2).await;
    let all = export(&db, "true").await;
    let Held { process, trap, _proxy } =
        held(&db, &folder, WAITING, FIRST_BATCH, Side::Answer).await;
    trap.cut();
    let ended = process.ended().await;
    assert!(sentence(&ended).contains("Keep f, and run the command again"), "{}", ended.output);
    assert_eq!((ended.code, folder.read("f")), (Some(3), all));
}
