//! `outbox enqueue` with input that arrives slowly through a pipe.
//!
//! A *wake* is a small SQS message that starts a relay run.

use std::process::Stdio;

use outbox_tests::{Database, Queue, eventually};
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::process::Child;

use super::{ended, lines, payloads, start};
use crate::cli::{command, wake::n_wakes};

const OTHER_SESSIONS: &str = "FROM pg_stat_activity
    WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()";

pub(super) async fn write(child: &mut Child, bytes: impl AsRef<[u8]>) {
    child.stdin.as_mut().unwrap().write_all(bytes.as_ref()).await.unwrap();
}

pub(super) async fn committed(db: &Database, n: i64) {
    let has_them = async || (db.count("pending").await == n).then_some(());
    eventually(&format!("{n} committed messages"), has_them).await;
}

async fn n_open_transactions(db: &Database) -> i64 {
    db.value(&format!("SELECT count(*) {OTHER_SESSIONS} AND state = 'idle in transaction'")).await
}

#[tokio::test]
async fn complete_lines_are_committed_while_the_next_is_unfinished() {
    let in_utf_16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let encodings: [fn(&str) -> Vec<u8>; 2] = [|text| text.into(), in_utf_16];
    for encode in encodings {
        let db = Database::fresh().await;
        let mut child = start(&db.url(), Stdio::piped(), &[]);
        let text = format!("\u{feff}{}", lines(1..=3));
        let (first, rest) = text.split_at(text.len() - 9);
        write(&mut child, encode(first)).await;
        committed(&db, 2).await;
        assert_eq!(n_open_transactions(&db).await, 0);
        write(&mut child, encode(rest)).await;
        let (code, answer, output) = ended(child).await;
        assert_eq!((code, answer), (Some(0), json!({ "enqueued": 3, "last_line": 3 })), "{output}");
    }
}

#[tokio::test]
async fn a_long_line_opens_no_transaction_until_it_ends() {
    let db = Database::fresh().await;
    let mut child = start(&db.url(), Stdio::piped(), &[]);
    write(&mut child, lines(1..=1)).await;
    committed(&db, 1).await;
    // Each write is more than the pipe and the buffers hold, so the program has read past several
    // chunks.
    let padded = lines(2..=4_500).replace('\n', &" ".repeat(1_000));
    write(&mut child, padded).await;
    assert_eq!((n_open_transactions(&db).await, db.count("pending").await), (0, 1));
    assert_eq!(ended(child).await.1, json!({ "enqueued": 4_500, "last_line": 2 }));
    assert_eq!(payloads(&db).await, (1..=4_500).map(|n: u32| n.to_string()).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_connection_that_closes_between_two_lines_is_replaced() {
    let db = Database::fresh().await;
    let mut child = start(&db.url(), Stdio::piped(), &[]);
    write(&mut child, lines(1..=1)).await;
    committed(&db, 1).await;
    db.run(&format!("SELECT pg_terminate_backend(pid, 20000) {OTHER_SESSIONS}")).await;
    write(&mut child, lines(2..=2)).await;
    committed(&db, 2).await;
    assert_eq!(ended(child).await.0, Some(0));
}

#[tokio::test]
async fn a_slow_pipe_wakes_the_relay_before_it_ends() {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    let mut command = command(&db.url(), &["enqueue", "--file", "-"]);
    command.env("OUTBOX_WAKE_QUEUE_URL", queue.url());
    command.env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
    write(&mut child, lines(1..=1)).await;
    eventually("a wake", async || (n_wakes(&queue).await > 0).then_some(())).await;
}
