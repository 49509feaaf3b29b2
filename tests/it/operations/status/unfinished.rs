//! `outbox status` reports a replay, erasure, redrive or discard that did not finish.

use outbox_tests::{Database, Process, eventually};
use serde_json::Value;

use super::{codes, next, status};
use crate::cli::{command, outbox};

async fn run(db: &Database, args: &str, code: i32) {
    let words = shlex::split(args).unwrap();
    let ended = outbox(&db.url(), &words.iter().map(String::as_str).collect::<Vec<_>>()).await;
    assert_eq!(ended.code, Some(code), "{args}: {}", ended.output);
}

/// The command that the note with that code suggests, without `outbox`.
fn suggested<'a>(status: &'a Value, code: &str) -> Option<&'a str> {
    let note = status["notes"].as_array().unwrap().iter().find(|note| note["code"] == code)?;
    Some(note["next"].as_str().unwrap().split_once(": outbox ").unwrap().1)
}

#[tokio::test]
async fn an_interrupted_replay_is_a_problem_until_it_ends() {
    let db = Database::fresh().await;
    db.pending(300).await;
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    let args: Vec<_> = "replay --since 1h --ids new --rate 1 --reason r --yes".split(' ').collect();
    let replay = Process::start(command(&db.url(), &args));
    let started = async || db.value::<Option<i64>>("SELECT max(id) FROM outbox.replay").await;
    let id = eventually("the replay", started).await;
    replay.kill().await;
    // Its last step may still commit.
    let found = eventually("the problem", async || {
        db.run("UPDATE outbox.replay SET stepped_at = now() - interval '1 minute'").await;
        let (found, problems) = status(&db).await;
        (problems == ["replay_unfinished"]).then_some(found)
    });
    assert!(next(&found.await).ends_with(&format!("outbox replay --continue {id}")));
    run(&db, &format!("replay --cancel {id} --reason r"), 0).await;
    assert!(!status(&db).await.0.to_string().contains("replay_unfinished"));
}

#[tokio::test]
async fn an_incomplete_erasure_is_shown_until_it_is_repeated() {
    let db = Database::fresh().await;
    db.insert(1, "'orders'", "'customer-7'").await;
    run(&db, "erase --group customer-7 --reason r --yes", 1).await;
    let (found, _) = status(&db).await;
    let again = suggested(&found, "erasure_unfinished").unwrap().replace("GROUP", "customer-7");
    db.run("UPDATE outbox.audit SET acted_at = now() - interval '1 hour'; UPDATE outbox.message SET dispatched_at = now()").await;
    assert_eq!(status(&db).await.1, ["erasure_unfinished"]);
    run(&db, &format!("{again} --yes"), 0).await;
    assert!(!status(&db).await.0.to_string().contains("erasure_unfinished"));
}

#[tokio::test]
async fn a_redrive_or_discard_that_stopped_between_batches_is_shown_with_its_command() {
    let db = Database::fresh().await;
    db.run("CREATE FUNCTION fault() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'fault'; END $$").await;
    for args in [
        "redrive --all --new-dedup-id --rate 5",
        "discard --all",
        "redrive --destination a --pending --to c",
    ] {
        db.run("DELETE FROM outbox.message").await;
        // A batch has one destination, and at most 5,000 messages.
        if args.contains("pending") {
            db.insert(5_001, "'a'", "NULL").await;
        } else {
            db.insert(2, "'a' || i", "NULL").await;
            db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused'").await;
        }
        let last: i64 = db.value("SELECT max(id) FROM outbox.message").await;
        db.run(&format!(
            "CREATE TRIGGER fault BEFORE UPDATE OR DELETE ON outbox.message
             FOR EACH ROW WHEN (OLD.id = {last}) EXECUTE FUNCTION fault()"
        ))
        .await;
        run(&db, &format!("{args} --reason r --yes"), 1).await;
        db.run("DROP TRIGGER fault ON outbox.message").await;

        let (found, _) = status(&db).await;
        let again = suggested(&found, "operation_unfinished").unwrap();
        assert!(args.split(' ').all(|word| again.contains(word)), "{again}");
        run(&db, &format!("{again} --yes"), 0).await;
        assert!(!codes(&status(&db).await.0["notes"]).contains(&"operation_unfinished".to_owned()));
    }
}
