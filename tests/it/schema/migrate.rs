//! Migrations: by the program, by psql alone, and by both.

use outbox_store::{Migration, Schema, migrate, migrations, pending_migrations};
use outbox_tests::Database;
use tokio_postgres::Client;

use crate::schema::upgrade::{at_version, psql};

#[tokio::test]
async fn migrate_applies_the_pending_migrations_and_is_idempotent() {
    let db = Database::empty().await;
    let mut client = db.connect().await;
    let schema = Schema::default();
    let all: Vec<_> = migrations(&schema).into_iter().map(|migration| migration.name).collect();
    assert_eq!(pending_migrations(&client, &schema).await.unwrap(), all);
    assert_eq!(migrate(&mut client, &schema).await.unwrap(), all);
    assert!(pending_migrations(&client, &schema).await.unwrap().is_empty());
    assert!(migrate(&mut client, &schema).await.unwrap().is_empty());
    db.store().check_version().await.unwrap();
}

#[tokio::test]
async fn two_concurrent_migrates_apply_each_migration_once() {
    let db = Database::empty().await;
    let (mut one, mut two) = (db.connect().await, db.connect().await);
    let schema = Schema::default();
    let (one, two) = tokio::join!(migrate(&mut one, &schema), migrate(&mut two, &schema));
    assert_eq!(one.unwrap().len() + two.unwrap().len(), migrations(&schema).len());
}

/// The files are plain SQL, so an administrator may apply some or all of them by hand.
#[tokio::test]
async fn migrate_continues_after_migrations_that_were_applied_by_hand() {
    let files = migrations(&Schema::default());
    for n_by_hand in [1, files.len()] {
        let db = Database::empty().await;
        for Migration { name, .. } in &files[..n_by_hand] {
            let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../sql/migrations");
            db.run(&std::fs::read_to_string(format!("{folder}/{name}.sql")).unwrap()).await;
        }
        db.pending(1).await;

        let mut client = db.connect().await;
        let applied = migrate(&mut client, &Schema::default()).await.unwrap();
        assert_eq!(applied.len(), files.len() - n_by_hand);
        assert!(migrate(&mut client, &Schema::default()).await.unwrap().is_empty());
        db.store().check_version().await.unwrap();
        assert_eq!(db.count("pending").await, 1);
    }
}

/// A migration may lock the table. An enqueue that began on the old schema then waits, and finishes
/// on the new one.
#[tokio::test]
async fn an_enqueue_that_waits_for_a_migration_succeeds() {
    let db = Database::empty().await;
    let (producer, mut client) = (db.connect().await, db.connect().await);
    let files = migrations(&Schema::default());
    for Migration { sql, .. } in &files[..3] {
        db.run(sql).await;
    }
    let enqueue = "SELECT outbox.enqueue('orders', 'order.placed.v1', '{}')";
    let mut n_locking = 0;
    for (before, Migration { name, sql }) in (0_i64..).zip(&files[3..]) {
        let new_session = db.connect().await;
        let enqueue_in = async |session: &Client| session.query_one(enqueue, &[]).await;
        enqueue_in(&producer).await.unwrap();
        let migrating = client.transaction().await.unwrap();
        migrating.batch_execute(sql).await.unwrap();
        let locks = "SELECT FROM pg_locks WHERE pid = pg_backend_pid() AND mode = 'AccessExclusiveLock' \
                     AND relation = 'outbox.message'::regclass";
        let is_locked = !migrating.query(locks, &[]).await.unwrap().is_empty();
        let commit = async {
            if is_locked {
                db.lock_waits(2).await;
                n_locking += 1;
            }
            migrating.commit().await.unwrap();
        };
        let (warm, cold, ()) =
            tokio::join!(enqueue_in(&producer), enqueue_in(&new_session), commit);
        assert!(warm.is_ok() && cold.is_ok(), "{name}: {warm:?}, {cold:?}");
        assert_eq!(db.count("pending").await, 3 * (before + 1));
    }
    assert!(n_locking > 0, "no migration locked the table");
}

/// One message with a character that the encoding lacks would fail every claim or mark.
#[tokio::test]
async fn a_database_that_is_not_utf8_is_refused() {
    let db =
        Database::with("TEMPLATE template0 ENCODING 'SQL_ASCII' LC_COLLATE 'C' LC_CTYPE 'C'").await;
    let error = migrate(&mut db.connect().await, &Schema::default()).await.unwrap_err();
    assert!(error.to_string().contains("SQL_ASCII"), "{error}");
}

#[tokio::test]
async fn a_failed_migration_reports_the_servers_error() {
    let db = Database::empty().await;
    db.run("CREATE SCHEMA outbox; CREATE TABLE outbox.message (id int)").await;
    let error = migrate(&mut db.connect().await, &Schema::default()).await.unwrap_err().to_string();
    assert!(error.contains("installing") && error.contains("42P07"), "{error}");
}

#[tokio::test]
async fn a_program_refuses_a_database_with_no_outbox_or_a_schema_that_is_too_new() {
    let db = Database::empty().await;
    let error = db.store().check_version().await.unwrap_err();
    assert_eq!(error.code(), "schema_version");
    assert!(error.to_string().contains("outbox migrate"), "{error}");

    migrate(&mut db.connect().await, &Schema::default()).await.unwrap();
    set_version(&db, 999, 999).await;
    let error = db.store().check_version().await.unwrap_err().to_string();
    assert!(error.contains("999") && error.contains("newer program"), "{error}");
}

/// Sets the schema's version and the oldest version that it supports, as a future migration would.
async fn set_version(db: &Database, version: i32, serves_since: i32) {
    for (function, number) in [("schema_version", version), ("serves_since", serves_since)] {
        db.run(&format!(
            "CREATE OR REPLACE FUNCTION outbox.{function}() RETURNS integer LANGUAGE sql IMMUTABLE RETURN {number}"
        ))
        .await;
    }
}

/// An upgrade migrates the database first, and deploys the functions afterwards.
#[tokio::test]
async fn a_program_accepts_a_newer_schema_that_still_supports_its_version() {
    let db = Database::fresh().await;
    let this = outbox_store::SCHEMA_VERSION;
    for (serves_since, is_served) in [(this - 1, true), (this, true), (this + 1, false)] {
        set_version(&db, this + 1, serves_since).await;
        let checked = db.store().check_version().await;
        assert_eq!(checked.is_ok(), is_served, "{checked:?}");
    }
    set_version(&db, this - 1, this - 1).await;
    let error = db.store().check_version().await.unwrap_err().to_string();
    assert!(error.contains("run `outbox migrate`"), "{error}");
}

/// A file that is applied with psql alone never leaves producers waiting behind an open
/// transaction.
#[tokio::test]
async fn migrations_after_version_8_set_their_own_lock_timeout() {
    let files = migrations(&Schema::default());
    for Migration { name, sql } in &files[8..] {
        assert!(sql.contains("lock_timeout = '3s';"), "{name}");
    }
    let fails_with = async |version: usize, options: &[&str], state: &str| {
        let db = at_version(version - 1).await;
        db.run("BEGIN; SELECT outbox.enqueue('orders', 't', 'p')").await;
        let file = format!("migrations/{}.sql", files[version - 1].name);
        let ended = psql(&db, &file, &[options, &["-v", "ON_ERROR_STOP=1"]].concat()).await;
        assert!(ended.output.contains(state), "{file}: {}", ended.output);
    };
    tokio::join!(
        fails_with(11, &[], "55P03"),
        fails_with(11, &["-1"], "55P03"),
        fails_with(12, &[], "25P01"), // It refuses to run outside a transaction.
        fails_with(12, &["-1"], "55P03"),
    );
}
