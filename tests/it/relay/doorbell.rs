//! The doorbell (`LISTEN`/`NOTIFY`) on a real server: when producers ring, when a relay may sleep,
//! and where it is disabled. To *ring* is to send a `NOTIFY`, and to *sleep* is to wait for one.

mod relays;

use std::future::poll_fn;

use outbox_runtime::{Program, Settings};
use outbox_store::{Listener, Outlook, Ring, Schema, Store};
use outbox_tests::{Database, eventually};
use tokio::sync::mpsc;
use tokio_postgres::{AsyncMessage, Client, NoTls};

use crate::database::connect::server::{Authority, Server};
use crate::database::pooler::PgBouncer;

const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', '1')";

fn store_with(url: &str, schema: Schema, more: &[(&str, &str)]) -> Store {
    let vars = [&[("OUTBOX_DATABASE_URL", url)], more].concat();
    let database = Settings::from_vars(Program::Admin, vars).unwrap().database;
    outbox_runtime::store_with_doorbell(&database, schema).unwrap()
}

async fn open(url: &str) -> Option<Listener> {
    store_with(url, Schema::default(), &[]).open_doorbell().await.unwrap()
}

/// A listener with the relay's privileges. It is *armed*: producers notify it when they commit.
async fn armed_listener(db: &Database) -> Listener {
    let listener = open(&db.url_as("outbox_relay").await).await.unwrap();
    assert!(listener.arm().await.unwrap());
    listener
}

fn ring(destination: &str, has_group: bool) -> Ring {
    Ring::Message { destination: destination.into(), has_group }
}

/// All rings so far. Notifications arrive in commit order, so the test sends its own as an end
/// marker.
async fn rings_so_far(db: &Database, listener: &mut Listener) -> Vec<Ring> {
    db.run(
        "SELECT pg_notify('outbox_doorbell_' || 'outbox.message'::regclass::oid, 'grouped end')",
    )
    .await;
    let mut rings = Vec::new();
    while rings.last() != Some(&ring("end", true)) {
        rings.extend(listener.rings().await.unwrap());
    }
    rings.pop();
    rings
}

/// A producer whose transaction has enqueued a message, and is still open.
async fn open_producer(db: &Database) -> Client {
    let producer = db.connect().await;
    producer.batch_execute(&format!("BEGIN; {ENQUEUE}")).await.unwrap();
    producer
}

#[tokio::test]
async fn producers_notify_only_while_a_relay_waits_for_notifications() {
    let db = Database::fresh().await;
    let mut listener = open(&db.url()).await.unwrap();
    db.run(ENQUEUE).await;
    assert_eq!(rings_so_far(&db, &mut listener).await, []);
    assert!(listener.arm().await.unwrap() && listener.arm().await.unwrap());
    db.run(ENQUEUE).await;
    assert_eq!(rings_so_far(&db, &mut listener).await, [ring("orders", false)]);
    listener.disarm().await.unwrap();
    db.run(ENQUEUE).await;
    assert_eq!(rings_so_far(&db, &mut listener).await, [Ring::Disarmed]);
}

#[tokio::test]
async fn a_bulk_insert_notifies_once_for_grouped_and_once_for_ungrouped_messages() {
    let db = Database::fresh().await;
    let mut listener = armed_listener(&db).await;
    db.insert(1_000, "'orders'", "CASE WHEN i > 1 THEN 'customer-' || i END").await;
    assert_eq!(
        rings_so_far(&db, &mut listener).await,
        [ring("orders", false), ring("orders", true)]
    );
}

#[tokio::test]
async fn a_replicated_row_and_a_redrive_also_notify_the_relay() {
    let db = Database::fresh().await;
    let mut listener = armed_listener(&db).await;
    db.run(&format!(
        "SET session_replication_role = replica; {ENQUEUE}; RESET session_replication_role"
    ))
    .await;
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    db.run("UPDATE outbox.message SET dispatched_at = NULL").await;
    assert_eq!(rings_so_far(&db, &mut listener).await, [ring("orders", false), Ring::Anything]);
}

#[tokio::test]
async fn a_relay_keeps_polling_during_a_transaction_that_will_not_notify_it() {
    let db = Database::fresh().await;
    let listener = open(&db.url()).await.unwrap();
    let producer = open_producer(&db).await;
    producer.batch_execute("SELECT pg_advisory_unlock_all()").await.unwrap();
    assert!(!listener.arm().await.unwrap());
    producer.batch_execute("COMMIT").await.unwrap();
    assert!(listener.arm().await.unwrap());
}

#[tokio::test]
async fn only_one_producer_notifies_at_a_time_and_the_others_keep_the_relay_polling() {
    let db = Database::fresh().await;
    let mut listener = armed_listener(&db).await;
    let (first, second) = (open_producer(&db).await, open_producer(&db).await);
    db.run(ENQUEUE).await;
    first.batch_execute("COMMIT").await.unwrap();
    assert!(!listener.arm().await.unwrap(), "a silent producer is open");
    second.batch_execute("COMMIT").await.unwrap();
    assert!(listener.arm().await.unwrap());
    assert_eq!(rings_so_far(&db, &mut listener).await, [ring("orders", false)]);
}

#[tokio::test]
async fn rolling_back_to_a_savepoint_undoes_the_notification_and_its_locks() {
    let db = Database::fresh().await;
    let mut listener = armed_listener(&db).await;
    let producer = db.connect().await;
    producer.batch_execute(&format!("BEGIN; SAVEPOINT s; {ENQUEUE}; ROLLBACK TO s")).await.unwrap();
    assert!(listener.arm().await.unwrap());
    producer.batch_execute("SELECT outbox.enqueue('mails', 't', '1'); COMMIT").await.unwrap();
    assert_eq!(rings_so_far(&db, &mut listener).await, [ring("mails", false)]);
}

#[tokio::test]
async fn each_transaction_notifies_once_per_destination_even_after_a_savepoint_rollback() {
    let db = Database::fresh().await;
    let mut listener = armed_listener(&db).await;
    let longer_name = ENQUEUE.replace("orders", "orders2");
    let producer = db.connect().await;
    for _ in 0..2 {
        let work = format!(
            "BEGIN; {longer_name}; SAVEPOINT s; {ENQUEUE}; ROLLBACK TO s; {ENQUEUE}; {ENQUEUE}"
        );
        producer.batch_execute(&work).await.unwrap();
        let rings = producer.query_one("SHOW outbox_locks.rings", &[]).await.unwrap();
        assert_eq!(rings.get::<_, &str>(0).matches("orders").count(), 2, "none is repeated");
        producer.batch_execute("COMMIT").await.unwrap();
        assert_eq!(
            rings_so_far(&db, &mut listener).await,
            [ring("orders2", false), ring("orders", false)]
        );
    }
    db.insert(1_000, "'tenant-' || i % 500", "NULL").await;
    assert_eq!(rings_so_far(&db, &mut listener).await.len(), 500);
}

/// Rescheduling a message to an earlier time notifies the relay.
#[tokio::test]
async fn a_relay_need_not_poll_until_a_scheduled_message_is_nearly_due() {
    let db = Database::fresh().await;
    let store = db.store();
    assert_eq!(store.outlook().await.unwrap().0, Outlook::Idle);
    db.run("SELECT outbox.enqueue(name, 't', '1', available_at => now() + '1 day') FROM unnest('{a, b, c}'::text[]) AS name").await;
    let mut listener = armed_listener(&db).await;
    for (change, n_rings, outlook) in [
        ("SELECT outbox.reschedule(2, now() + '2 days')", 0, Outlook::Later),
        ("SELECT outbox.reschedule(2, now() + '2.5 seconds')", 1, Outlook::MayHaveWork),
        ("SELECT outbox.cancel(2)", 0, Outlook::Later),
        ("UPDATE outbox.message SET first_failed_at = now() WHERE id = 3", 0, Outlook::MayHaveWork),
        ("UPDATE outbox.message SET available_at = NULL", 1, Outlook::MayHaveWork),
    ] {
        assert!(listener.arm().await.unwrap());
        db.run(change).await;
        assert_eq!(
            rings_so_far(&db, &mut listener).await,
            vec![Ring::Anything; n_rings],
            "{change}"
        );
        assert_eq!(store.outlook().await.unwrap().0, outlook, "{change}");
    }
}

#[tokio::test]
async fn a_second_relay_is_notified_both_before_and_after_the_first_one_stops() {
    let db = Database::fresh().await;
    let (first, mut second) = (armed_listener(&db).await, armed_listener(&db).await);
    db.run(ENQUEUE).await;
    assert_eq!(rings_so_far(&db, &mut second).await, [ring("orders", false)]);
    first.close().await;
    assert_eq!(second.rings().await.unwrap(), [Ring::Disarmed]);
    assert!(second.arm().await.unwrap());
    db.run(ENQUEUE).await;
    assert_eq!(rings_so_far(&db, &mut second).await, [ring("orders", false)]);
}

#[tokio::test]
async fn each_outbox_of_a_database_has_its_own_doorbell() {
    let db = Database::fresh().await;
    let schema = Schema::new("Other-One").unwrap();
    outbox_store::migrate(&mut db.connect().await, &schema).await.unwrap();
    let mut other = store_with(&db.url(), schema, &[]).open_doorbell().await.unwrap().unwrap();
    let mut listener = armed_listener(&db).await;
    let _producer = open_producer(&db).await;
    assert!(other.arm().await.unwrap());
    db.run(r#"SELECT "Other-One".enqueue('mails', 't', '1')"#).await;
    assert_eq!(other.rings().await.unwrap(), [ring("mails", false)]);
    assert_eq!(rings_so_far(&db, &mut listener).await, []);
}

#[tokio::test]
async fn the_applications_own_locks_and_notifications_are_left_alone() {
    let db = Database::fresh().await;
    let _listener = armed_listener(&db).await;
    let (application, mut connection) = db.config().connect(NoTls).await.unwrap();
    let (sender, mut payloads) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
            if let AsyncMessage::Notification(it) = message {
                sender.send(it.payload().to_owned()).unwrap();
            }
        }
    });
    let work = format!("LISTEN own; SELECT pg_advisory_lock(1); {ENQUEUE}; NOTIFY own, 'mine'");
    application.batch_execute(&work).await.unwrap();
    assert_eq!(payloads.recv().await.unwrap(), "mine");
    let locks = "SELECT array_agg(objid) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()";
    assert_eq!(application.query_one(locks, &[]).await.unwrap().get::<_, Vec<u32>>(0), [1]);
}

#[tokio::test]
async fn a_listener_learns_that_its_session_has_ended() {
    let db = Database::fresh().await;
    let mut listener = armed_listener(&db).await;
    db.run(&format!("SELECT pg_terminate_backend(pid) {SLEEPERS}")).await;
    assert!(listener.rings().await.is_err());
}

#[tokio::test]
async fn the_doorbell_is_off_behind_a_pooler() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_relay").await;
    let pooler = PgBouncer::start(&[&url]).await;
    assert!(open(&pooler.url(&url)).await.is_none());
}

/// Claims and marks need those connections.
#[tokio::test]
async fn the_doorbell_is_off_if_the_login_has_a_low_connection_limit() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_relay").await;
    let login = url::Url::parse(&url).unwrap().username().to_owned();
    for (limit, is_on) in [(2, false), (10, true)] {
        db.run(&format!("ALTER ROLE {login} CONNECTION LIMIT {limit}")).await;
        assert_eq!(open(&url).await.is_some(), is_on, "{limit}");
    }
}

#[tokio::test]
async fn enqueue_and_redrive_work_without_the_privilege_to_call_the_doorbells_functions() {
    let denied = [
        ("pg_try_advisory_xact_lock_shared(integer, integer)", false),
        ("pg_try_advisory_xact_lock(integer, integer)", false),
        ("pg_notify(text, text)", true),
        ("set_config(text, text, boolean)", true),
    ];
    for (function, may_relay_listen) in denied {
        let db = Database::fresh().await;
        db.run(&format!("REVOKE EXECUTE ON FUNCTION {function} FROM PUBLIC")).await;
        let listener = open(&db.url()).await.unwrap();
        assert!(listener.arm().await.unwrap());
        let (producer, admin) =
            (db.login_as("outbox_producer").await, db.login_as("outbox_admin").await);
        db.run(&format!("SET ROLE {producer}; {ENQUEUE}; RESET ROLE")).await;
        db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'rejected'").await;
        db.run(&format!(
            "BEGIN; SET LOCAL ROLE {admin};
             UPDATE outbox.message SET dead_at = NULL, dead_reason = NULL;
             ROLLBACK",
        ))
        .await;
        let of_relay = open(&db.url_as("outbox_relay").await).await;
        assert_eq!(of_relay.is_some(), may_relay_listen, "{function}");
    }
}

/// PREPARE TRANSACTION would fail after a ring.
#[tokio::test]
async fn the_doorbell_is_off_where_transactions_can_be_prepared() {
    let authority = Authority::new();
    let certificate = authority.certify("localhost", &rcgen::PKCS_ECDSA_P256_SHA256);
    let settings = ["max_prepared_transactions=2"];
    let server = Server::start_with(&authority, &certificate, &settings).await;
    let (url, ca_file) = (server.url("localhost"), server.ca_file());
    let trust = ("OUTBOX_DATABASE_CA_FILE", &*ca_file);
    let settings = Settings::from_vars(Program::Admin, [("OUTBOX_DATABASE_URL", &*url), trust]);
    let mut client = outbox_runtime::connect(&settings.unwrap().database).await.unwrap();
    outbox_store::migrate(&mut client, &Schema::default()).await.unwrap();
    assert!(store_with(&url, Schema::default(), &[trust]).open_doorbell().await.unwrap().is_none());
    client.batch_execute(&format!("BEGIN; {ENQUEUE}; PREPARE TRANSACTION 'p'")).await.unwrap();
    client.batch_execute("COMMIT PREPARED 'p'").await.unwrap();
}

/// The relay sessions that hold the lock which makes this database's producers send `NOTIFY`.
const SLEEPERS: &str = "FROM pg_locks WHERE locktype = 'advisory' AND classid = 715200001 AND mode = 'ExclusiveLock'
                        AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";

async fn sleepers_reach(db: &Database, n: i64) {
    let count = format!("SELECT count(*) {SLEEPERS}");
    let are_there = async || (db.value::<i64>(&count).await == n).then_some(());
    eventually(&format!("{n} sleeping relays"), are_there).await;
}
