//! `outbox enqueue` is interrupted while it waits for input, an insert or a commit.

use std::process::Stdio;

use outbox_tests::{Database, program};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::process::{Child, Command};

use super::pipes::{committed, write};
use super::{ended, file_of, lines, payloads, start};

fn send(child: &Child, signal: Signal) {
    let pid = Pid::from_raw(child.id().unwrap().try_into().unwrap()).unwrap();
    kill_process(pid, signal).unwrap();
}

/// Starts `outbox enqueue` on a pipe, through `env` with that option, and waits until two lines are
/// committed.
async fn waiting_for_a_pipe(db: &Database, option: &str) -> Child {
    let mut command = Command::new("env");
    command.env_clear().env("OUTBOX_DATABASE_URL", db.url()).kill_on_drop(true);
    let outbox = program("outbox").into_std();
    command.envs(outbox.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.arg(option).arg(outbox.get_program());
    command.args(["enqueue", "--output", "json", "--file", "-"]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    write(&mut child, lines(1..=2)).await;
    committed(db, 2).await;
    child
}

/// Starts `outbox enqueue` on 1,100 lines, and waits until the last is blocked by a lock that `db`
/// holds. A pipe has committed the others by then.
async fn blocked(db: &Database, is_pipe: bool, timing: &str, on_cancel: &str) -> Child {
    db.run(&format!(
        "CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS $$
         BEGIN
             LOOP
                 BEGIN
                     PERFORM pg_advisory_xact_lock(1);
                     RETURN NULL;
                 EXCEPTION WHEN query_canceled THEN {on_cancel};
                 END;
             END LOOP;
         END $$;
         CREATE CONSTRAINT TRIGGER wait AFTER INSERT ON outbox.message INITIALLY {timing}
             FOR EACH ROW WHEN (NEW.payload = '1100') EXECUTE FUNCTION wait();
         SELECT pg_advisory_lock(1)"
    ))
    .await;
    let input = if is_pipe { Stdio::piped() } else { file_of(&lines(1..=1_100)) };
    let mut child = start(&db.url(), input, &[]);
    if is_pipe {
        write(&mut child, lines(1..=1_099)).await;
        committed(db, 1_099).await;
        write(&mut child, lines(1_100..=1_100)).await;
    }
    db.lock_waits(1).await;
    child
}

#[tokio::test]
async fn each_signal_stops_reading_a_pipe_and_prints_the_line_to_resume_from() {
    for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
        let db = Database::fresh().await;
        let mut child = waiting_for_a_pipe(&db, "--default-signal=HUP").await;
        let _still_open = child.stdin.take();
        send(&child, signal);
        let (code, answer, output) = ended(child).await;
        let expected = json!({ "enqueued": 2, "last_line": 2, "next_line": 3 });
        assert_eq!((code, answer), (Some(1), expected));
        assert!(output.contains("signal") && output.contains("--from-line 3"), "{output}");
    }
}

#[tokio::test]
async fn under_nohup_a_hangup_changes_nothing() {
    let db = Database::fresh().await;
    let mut child = waiting_for_a_pipe(&db, "--ignore-signal=HUP").await;
    send(&child, Signal::HUP);
    write(&mut child, lines(3..=3)).await;
    committed(&db, 3).await;
    assert_eq!(ended(child).await.0, Some(0));
}

#[tokio::test]
async fn a_signal_cancels_a_blocked_insert_or_commit_and_resuming_adds_no_duplicates() {
    for (is_pipe, n_committed) in [(false, 0), (true, 1_099)] {
        for timing in ["IMMEDIATE", "DEFERRED"] {
            let db = Database::fresh().await;
            let child = blocked(&db, is_pipe, timing, "RAISE").await;
            send(&child, Signal::TERM);
            let (code, answer, output) = ended(child).await;
            let next = n_committed + 1;
            let expected =
                json!({ "enqueued": n_committed, "last_line": n_committed, "next_line": next });
            assert_eq!((code, answer), (Some(1), expected), "{output}");
            db.lock_waits(0).await;

            db.run("SELECT pg_advisory_unlock(1)").await;
            let args = ["--from-line", &next.to_string()];
            ended(start(&db.url(), file_of(&lines(1..=1_200)), &args)).await;
            let all: Vec<String> = (1..=1_200).map(|n: u32| n.to_string()).collect();
            assert_eq!(payloads(&db).await, all);
        }
    }
}

#[tokio::test]
async fn a_commit_in_doubt_is_reported_with_a_query_for_its_outcome() {
    for (is_pipe, advice) in [
        (false, "committed, the whole file is enqueued; if aborted, run the same command again"),
        (true, "committed, continue with --from-line 1101; if aborted, with --from-line 1100"),
    ] {
        let db = Database::fresh().await;
        let child = blocked(&db, is_pipe, "DEFERRED", "NULL").await;
        send(&child, Signal::INT);
        let (_, answer, output) = ended(child).await;
        assert_eq!(
            (answer.get("next_line"), &answer["in_doubt"]["last_line"]),
            (None, &json!(1_100))
        );
        assert!(output.contains(advice), "{output}");

        let query = output.split_once("Run ").unwrap().1.split_once(" in the database").unwrap().0;
        assert_eq!(db.value::<String>(query).await, "in progress");
        db.run("SELECT pg_advisory_unlock(1)").await;
        committed(&db, 1_100).await;
        assert_eq!(db.value::<String>(query).await, "committed");
    }
}
