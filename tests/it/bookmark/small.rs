//! A visit to a small outbox does without the bookmark, and gets the same answers.

use fastrand::Rng;
use outbox_store::{DueDestination, Error, GroupsFrom, SCHEMA_VERSION, Store};
use outbox_tests::Database;

use super::{claimed_ids, random};

/// Everything that a relay reads before a claim. Ages are in whole hours, because time passes between two calls.
async fn answers(store: &Store) -> String {
    let in_hours = |due: DueDestination| DueDestination {
        oldest_due_seconds: (due.oldest_due_seconds / 3_600.0).floor(),
        ..due
    };
    let due: Vec<_> = store.due().await.unwrap().into_iter().map(in_hours).collect();
    let names = ["a", "b"].map(String::from);
    let from = names.clone().map(|destination| GroupsFrom { destination, group: String::new() });
    let groups = store.groups(&from, 10).await.unwrap();
    let mut groups: Vec<_> = groups.iter().map(|it| format!("{it:?}")).collect();
    groups.sort();
    let wake = store.next_wake(&names, None, 0).await.unwrap();
    format!("{due:?} {groups:?} {:?}", wake.map(|it| it.delay.as_secs().div_ceil(3_600)))
}

fn change_of_state(random: &mut Rng) -> String {
    let name = random.choice(["a", "b", "*"]).unwrap();
    let state = |set| format!("UPDATE outbox.destination SET {set} WHERE name = '{name}'");
    match random.u32(..8) {
        0 => state("paused_at = now(), paused_by = 'test'"),
        1 => state("failed_requests = 5, breaker_opened_at = now(), probe_at = now()"),
        2 => state("breaker_opened_at = now(), probe_at = now() + interval '1 day'"),
        3 => "UPDATE outbox.message SET lost_claims = 1 WHERE id % 5 = 0".to_owned(),
        4 => format!("DELETE FROM outbox.destination WHERE name = '{name}'"),
        _ => format!(
            "INSERT INTO outbox.destination (name) VALUES ('{name}') ON CONFLICT DO NOTHING"
        ),
    }
}

async fn has_bookmark(db: &Database) -> bool {
    db.value("SELECT EXISTS (SELECT FROM outbox.relay_bookmark)").await
}

#[tokio::test]
async fn a_small_outbox_gives_the_same_answers_after_any_writes() {
    let db = Database::fresh().await;
    let (usual, mut small) = (db.store(), db.store());
    let mut random = Rng::with_seed(34);
    for step in 1..=300 {
        // Without its offset, a write finds a row even among a few.
        let write = random::write(&mut random, step).replace("OFFSET ", "OFFSET 0 * ");
        let sql = format!("{write}; {}", change_of_state(&mut random));
        db.run(&sql).await;
        assert_eq!(small.glance().await.unwrap(), usual.has_unfinished().await.unwrap(), "{sql}");
        assert_eq!(answers(&small).await, answers(&usual).await, "step {step}: {sql}");
    }
    small.move_bookmark(true).await.unwrap();
    assert!(!has_bookmark(&db).await, "it was small to the end");
}

#[tokio::test]
async fn a_small_outbox_is_served_without_the_functions_of_the_bookmark() {
    let db = Database::fresh().await;
    let ids = db.pending(2).await;
    let functions = "outbox.bounds, outbox.prepare_bookmark, outbox.schema_version";
    db.run(&format!("REVOKE EXECUTE ON FUNCTION {functions} FROM outbox_relay, PUBLIC")).await;
    let mut store = db.store_as(&db.url_as("outbox_relay").await);
    assert!(store.glance().await.unwrap());
    store.check_version().await.unwrap();
    store.move_bookmark(true).await.unwrap();
    assert_eq!(store.due().await.unwrap()[0].first_fresh_id, Some(ids[0]));
    assert_eq!(claimed_ids(&store, "orders").await, ids);
}

#[tokio::test]
async fn an_outbox_that_grows_gets_a_bookmark_and_keeps_moving_it() {
    let db = Database::fresh().await;
    let mut store = db.store();
    assert!(!store.glance().await.unwrap());
    db.insert(4_000, "'orders'", "repeat(md5(i::text), 4)").await;
    assert!(store.glance().await.unwrap());
    store.move_bookmark(true).await.unwrap();
    assert!(has_bookmark(&db).await);

    db.run("UPDATE outbox.message SET dispatched_at = now(); TRUNCATE outbox.message").await;
    let ids = db.pending(300).await;
    assert!(store.glance().await.unwrap());
    store.move_bookmark(true).await.unwrap();
    assert_eq!(db.value::<i64>("SELECT next_id FROM outbox.relay_bookmark").await, ids[299]);
}

#[tokio::test]
async fn a_glance_refuses_an_older_or_missing_outbox_and_serves_a_newer_one() {
    let db = Database::fresh().await;
    let mut store = db.store();
    let set =
        "CREATE OR REPLACE FUNCTION outbox.schema_version() RETURNS integer LANGUAGE sql RETURN";
    assert!(!store.glance().await.unwrap());
    db.run(&format!("{set} {}", SCHEMA_VERSION - 1)).await;
    assert!(matches!(store.glance().await, Err(Error::SchemaVersion { .. })));
    db.run(&format!("{set} {}", SCHEMA_VERSION + 1)).await;
    assert!(!store.glance().await.unwrap());
    db.run("DROP SCHEMA outbox CASCADE").await;
    assert!(matches!(store.glance().await, Err(Error::NoOutbox { .. })));
}
