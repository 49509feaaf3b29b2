//! An operator can rewrite the tables beside a running relay.

use std::time::Duration;

use outbox::RunPolicy;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, destinations, patiently, queue_at, relay};
use tokio_util::sync::CancellationToken;

use crate::relay::bookmark::{catch_up, slow_database};

const GROUP: &str = "CASE WHEN i % 2 = 0 THEN 'g' END";

/// After `REPACK (CONCURRENTLY)`, a table looks empty to an older snapshot. A bookmark that moved
/// in such a snapshot would hide messages.
#[tokio::test]
async fn each_message_is_sent_once_and_in_order_while_the_tables_are_repacked() {
    let db = slow_database().await;
    let endpoint = Endpoint::start();
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders.fifo"))]);
    let policy = RunPolicy { linger: Duration::from_hours(1), ..RunPolicy::default() };
    let relay = relay(&db, &endpoint.sdk_config(), to, policy);
    let (store, rewritten, stop) = (db.store(), CancellationToken::new(), CancellationToken::new());
    db.insert(100, "'orders'", GROUP).await;
    catch_up(&store).await;

    let operator = async {
        rewrite_tables(&db).await;
        rewritten.cancel();
    };
    let traffic = async {
        let all_sent = "SELECT bool_and(dispatched_at IS NOT NULL) FROM outbox.message";
        while !rewritten.is_cancelled() {
            db.insert(10, "'orders'", GROUP).await;
            store.move_bookmark(true).await.unwrap();
            patiently("the messages", async || db.value::<bool>(all_sent).await.then_some(()))
                .await;
        }
        stop.cancel();
    };
    let (report, (), ()) = tokio::join!(relay.run(None, &stop), operator, traffic);
    report.unwrap();

    let received = endpoint.received();
    assert_eq!(i64::try_from(received.len()).unwrap(), db.count("dispatched").await);
    let of_group = received.iter().filter(|message| message.group_id.as_deref() == Some("g"));
    let sent: Vec<_> = of_group.map(|message| message.message_id().to_owned()).collect();
    let enqueued = "SELECT array_agg(message_id::text ORDER BY id) FROM outbox.message WHERE message_group = 'g'";
    assert_eq!(sent, db.value::<Vec<String>>(enqueued).await);
}

/// Rewrites each table in every way that this version of Postgres has.
async fn rewrite_tables(db: &Database) {
    let mut commands = vec!["VACUUM FULL"];
    if db.value("SELECT current_setting('server_version_num')::integer >= 190000").await {
        commands.extend(["REPACK", "REPACK (CONCURRENTLY)"]);
    }

    let operator = db.connect().await;
    for command in commands {
        for table in ["message", "relay_bookmark", "late_message"] {
            operator.batch_execute(&format!("{command} outbox.{table}")).await.unwrap();
        }
    }
}
