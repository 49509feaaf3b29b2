//! Random sequences of writes, commits, and moves or drops of the bookmark. After every step,
//! `outbox.bounds` must cover each unfinished message.
//!
//! The *bookmark* records where the unsent messages start, so that scans can skip older rows.

use std::cell::Cell;

use fastrand::Rng;
use futures_util::future::join_all;
use outbox_tests::Database;

use super::{lower_limit, slow_database, start_from_indexes, uncovered};

/// One write of any kind that an application, a relay or the owner can make. It waits for no other
/// session.
fn write(random: &mut Rng, step: i64) -> String {
    let destination = random.choice(["'a'", "'b'"]).unwrap();
    let group = random.choice(["NULL", "NULL", "'g'", "'h'", "''"]).unwrap();
    let times = ["NULL", "NULL", "now() - interval '1 day'", "now() + interval '1 day'"];
    let time = random.choice(times).unwrap();
    let insert = |id: &str| {
        format!(
            "INSERT INTO outbox.message (id, destination, message_type, payload, message_group, available_at)
             VALUES ({id}, {destination}, 't', '{{}}', {group}, {time})"
        )
    };
    let skipped = random.u32(..20);
    let update = |set: &str, condition: &str| {
        format!(
            "UPDATE outbox.message SET {set}
             WHERE id = (SELECT id FROM outbox.message WHERE {condition} ORDER BY id OFFSET {skipped} LIMIT 1 FOR UPDATE SKIP LOCKED)"
        )
    };
    let pending = "dispatched_at IS NULL AND dead_at IS NULL";
    match random.u32(..16) {
        0..=4 => insert("DEFAULT"),
        5 => insert(&format!("-{step}")),
        6 => update(&format!("available_at = {time}, first_failed_at = {time}"), pending),
        7 => update(&format!("destination = {destination}, message_group = {group}"), pending),
        8 => update("dead_at = now(), dead_reason = 'refused'", "dead_at IS NULL AND dispatched_at IS NULL"),
        9 => update("holds_group = true", "dead_at IS NOT NULL AND message_group IS NOT NULL"),
        10 => update("dispatched_at = NULL, dead_at = NULL, dead_reason = NULL, holds_group = false", "true"),
        11 => update("created_at = created_at - interval '1 day'", pending),
        _ => format!(
            "UPDATE outbox.message SET dispatched_at = now()
             WHERE id IN (SELECT id FROM outbox.message WHERE {pending} AND id % 3 <> {skipped} % 4 FOR UPDATE SKIP LOCKED)"
        ),
    }
}

/// Its bookmark starts from the indexes, and has too little room for the groups of [`write`]. Every
/// move tries to list them again.
async fn crowded_database() -> Database {
    let db = slow_database().await;
    start_from_indexes(&db).await;
    lower_limit(&db, "move_bookmark", "2000", "2").await;
    lower_limit(&db, "move_bookmark", "'minute'", "'microsecond'").await;
    db
}

#[tokio::test]
async fn random_writes_commits_and_bookmark_moves_never_hide_a_message() {
    take_random_steps(&slow_database().await).await;
}

#[tokio::test]
async fn random_writes_hide_no_message_from_a_bookmark_that_starts_from_the_indexes() {
    take_random_steps(&crowded_database().await).await;
}

async fn take_random_steps(db: &Database) {
    let store = db.store();
    let sessions = [db.connect().await, db.connect().await, db.connect().await];
    let mut random = Rng::with_seed(30);
    let mut n_steps_with_bookmark = 0;
    for step in 1..=1_000 {
        let session = &sessions[random.usize(..sessions.len())];
        let sql = match random.u32(..20) {
            0..=2 => "BEGIN".to_owned(),
            3 => "COMMIT".to_owned(),
            4 => random.choice(["COMMIT", "ROLLBACK"]).unwrap().to_owned(),
            5 if step % 5 == 0 => {
                store.drop_bookmark().await.unwrap();
                // Reset `late_below`, as `move_bookmark` does when scans are fast again.
                db.run("SELECT setval('outbox.late_below', 0)").await;
                String::new()
            }
            5..=8 => {
                store.move_bookmark(true).await.unwrap();
                String::new()
            }
            _ => write(&mut random, step),
        };
        session.batch_execute(&sql).await.unwrap();
        assert_eq!(uncovered(&db.client).await, [0; 0], "step {step}: {sql}");
        if step % 4 == 0 {
            assert_eq!(store.check_table().await.unwrap().n_missed, 0, "step {step}: {sql}");
        }
        let is_valid: bool = db.value("SELECT is_valid FROM outbox.read_bookmark()").await;
        n_steps_with_bookmark += u32::from(is_valid);
    }
    assert!((850..990).contains(&n_steps_with_bookmark), "{n_steps_with_bookmark}");
}

#[tokio::test]
async fn concurrent_writes_and_bookmark_moves_hide_no_message() {
    write_and_move_at_once(&slow_database().await, false).await;
}

#[tokio::test]
async fn concurrent_writes_hide_no_message_while_the_bookmark_keeps_starting_from_the_indexes() {
    write_and_move_at_once(&crowded_database().await, true).await;
}

async fn write_and_move_at_once(db: &Database, restarts: bool) {
    let n_writing = Cell::new(4);
    let writers = (1..=4).map(async |seed| {
        let session = db.connect().await;
        let mut random = Rng::with_seed(seed);
        for step in 1..=300 {
            let sql = write(&mut random, step * 4 + i64::try_from(seed).unwrap());
            session.batch_execute(&format!("BEGIN; {sql}")).await.unwrap();
            session.batch_execute("COMMIT").await.unwrap();
        }
        n_writing.set(n_writing.get() - 1);
    });
    let movers = (0..2).map(async |_| {
        let store = db.store();
        for round in (0_u32..).take_while(|_| n_writing.get() > 0) {
            if restarts && round % 4 == 0 {
                store.drop_bookmark().await.unwrap();
            }
            store.move_bookmark(true).await.unwrap();
            assert_eq!(uncovered(&db.client).await, [0; 0]);
        }
    });
    tokio::join!(join_all(writers), join_all(movers));
    assert!(db.value::<bool>("SELECT is_valid FROM outbox.read_bookmark()").await);
}
