//! The store uses prepared statements behind a pooler that tracks them. With any pooler, it never
//! runs another client's statement or leaks a setting.
//!
//! The *doorbell* tells a running relay of a commit, with `LISTEN`/`NOTIFY`.

use outbox_runtime::{Program, Settings};
use outbox_store::{Schema, Store};
use outbox_tests::Database;
use tokio_postgres::{Client, NoTls};

use super::PgBouncer;
use crate::relay::claim::{claim, quota};

/// Makes all clients share one session.
const ONE_SESSION: &str = "default_pool_size = 1";

const USES_OF_THE_CLAIM: &str = "SELECT coalesce(sum(generic_plans), 0)::bigint FROM pg_prepared_statements WHERE statement ~ '^-- \\S+claim\\s'";

/// A store that is set up as in the programs.
fn store(url: &str) -> Store {
    let settings = Settings::from_vars(Program::Purge, [("OUTBOX_DATABASE_URL", url)]).unwrap();
    outbox_runtime::store(&settings.database, Schema::default()).unwrap()
}

/// A relay's store with `OUTBOX_SESSION_POOLER`.
fn store_expecting_sessions(url: &str) -> Store {
    let vars = [("OUTBOX_DATABASE_URL", url), ("OUTBOX_SESSION_POOLER", "true")];
    let settings = Settings::from_vars(Program::Purge, vars).unwrap();
    outbox_runtime::store_with_doorbell(&settings.database, Schema::default()).unwrap()
}

async fn connect(url: &str) -> Client {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

async fn number(client: &Client, sql: &str) -> i64 {
    client.query_typed(sql, &[]).await.unwrap()[0].get(0)
}

/// Scans and claims often enough for a connection to start preparing statements.
async fn rounds(db: &Database, store: &Store) {
    db.pending(10).await;
    for _ in 0..10 {
        assert_eq!(store.scan().await.unwrap().due.len(), 1);
        assert_eq!(claim(store, &[quota("orders", 1)]).await.len(), 1);
    }
}

/// Prepares statements under the names that this process will use next, as another Rust program
/// would. Running one inserts a row into `public.trace`.
async fn take_the_names(db: &Database, other: &Client, n_params: usize) {
    db.run("CREATE TABLE IF NOT EXISTS public.trace (); GRANT INSERT ON public.trace TO PUBLIC")
        .await;
    let types = if n_params == 0 {
        String::new()
    } else {
        format!("({})", vec!["bool[]"; n_params].join(", "))
    };
    let prepare = |n| format!("PREPARE s{n} {types} AS INSERT INTO public.trace DEFAULT VALUES;");
    other.batch_execute(&(0..2_000).map(prepare).collect::<String>()).await.unwrap();
}

#[tokio::test]
async fn behind_a_tracking_pooler_statements_are_prepared_and_no_setting_leaks() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_relay").await;
    let pgbouncer = PgBouncer::start_tracking(&[&url], ONE_SESSION).await;
    let (store, other) = (store(&pgbouncer.url(&url)), connect(&pgbouncer.url(&url)).await);
    rounds(&db, &store).await;
    let uses_before = number(&other, USES_OF_THE_CLAIM).await;
    rounds(&db, &store).await;
    assert_eq!(number(&other, USES_OF_THE_CLAIM).await, uses_before + 10);
    assert_eq!(number(&other, "SELECT count(*) FROM pg_settings WHERE source = 'session' AND name <> 'application_name'").await, 0);

    pgbouncer.command(&url, "RECONNECT").await;
    rounds(&db, &store).await;
    assert_eq!(number(&other, USES_OF_THE_CLAIM).await, 10, "in the new session");
}

#[tokio::test]
async fn a_pooler_without_tracking_is_left_with_no_prepared_statement() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_relay").await;
    let switched_off = format!("{ONE_SESSION}\nmax_prepared_statements = 0");
    for pgbouncer in [
        PgBouncer::start_with(&[&url], ONE_SESSION).await,
        PgBouncer::start_tracking(&[&url], &switched_off).await,
    ] {
        let (store, other) = (store(&pgbouncer.url(&url)), connect(&pgbouncer.url(&url)).await);
        rounds(&db, &store).await;
        assert_eq!(number(&other, "SELECT count(*) FROM pg_prepared_statements").await, 0);
    }
}

#[tokio::test]
async fn another_clients_statements_under_the_same_names_are_neither_run_nor_closed() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_relay").await;
    let pgbouncer = PgBouncer::start_with(&[&url], ONE_SESSION).await;
    let (store, other) = (store(&pgbouncer.url(&url)), connect(&pgbouncer.url(&url)).await);
    take_the_names(&db, &other, 0).await;
    rounds(&db, &store).await;
    assert_eq!(number(&other, "SELECT count(*) FROM pg_prepared_statements").await, 2_000);
    assert_eq!(db.value::<i64>("SELECT count(*) FROM public.trace").await, 0);
}

/// Another client reuses the statement names, with 0 and then 10 parameters. The scan has no
/// parameters of its own, and ten with its signature.
#[tokio::test]
async fn queries_stay_correct_when_a_pooler_stops_tracking_prepared_statements() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_relay").await;
    for n_params in [None, Some(0), Some(10)] {
        let pgbouncer = PgBouncer::start_tracking(&[&url], ONE_SESSION).await;
        let (store, other) = (store(&pgbouncer.url(&url)), connect(&pgbouncer.url(&url)).await);
        rounds(&db, &store).await;
        assert!(number(&other, USES_OF_THE_CLAIM).await > 0);

        pgbouncer.command(&url, "SET max_prepared_statements = 0").await;
        if let Some(n_params) = n_params {
            take_the_names(&db, &other, n_params).await;
        }
        rounds(&db, &store).await;
    }
    assert_eq!(db.value::<i64>("SELECT count(*) FROM public.trace").await, 0);
}

#[tokio::test]
async fn a_declared_session_pooler_allows_the_doorbell_prepared_statements_and_session_settings() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_relay").await;
    let pgbouncer = PgBouncer::start_with(&[&url], "pool_mode = session").await;
    let store = store_expecting_sessions(&pgbouncer.url(&url));
    let mut listener = store.open_doorbell().await.unwrap().unwrap();
    assert!(listener.arm().await.unwrap());
    rounds(&db, &store).await;
    assert_eq!(listener.rings().await.unwrap().len(), 1);
    let committed = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND query = 'COMMIT'";
    assert_eq!(db.value::<i64>(committed).await, 0, "a claim is its own transaction");
    assert!(store.query::<i64>((USES_OF_THE_CLAIM, &[])).await.unwrap() > 0);
}

#[tokio::test]
async fn a_transaction_pooler_declared_as_a_session_pooler_causes_no_wrong_statement_or_leaked_setting()
 {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_relay").await;
    let pgbouncer = PgBouncer::start_with(&[&url], ONE_SESSION).await;
    let store = store_expecting_sessions(&pgbouncer.url(&url));
    let other = connect(&pgbouncer.url(&url)).await;
    rounds(&db, &store).await;
    assert!(store.open_doorbell().await.unwrap().is_none());
    assert_eq!(number(&other, "SELECT count(*) FROM pg_settings WHERE source = 'session' AND name <> 'application_name'").await, 0);

    other.batch_execute("DEALLOCATE ALL").await.unwrap();
    take_the_names(&db, &other, 0).await;
    rounds(&db, &store).await;
    rounds(&db, &store_expecting_sessions(&pgbouncer.url(&url))).await;
    assert_eq!(db.value::<i64>("SELECT count(*) FROM public.trace").await, 0);
}
