//! A consumer from end to end: the outbox, the relay, SQS, and `examples/consumer` as Lambda runs
//! it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use aws_config::SdkConfig;
use outbox::RunPolicy;
use outbox_tests::endpoint::{Endpoint, Received};
use outbox_tests::{
    Database, Function, Queue, Topic, destinations, eventually, program, queue_at, relay,
};
use serde_json::{Map, Value, json};
use tokio_util::sync::CancellationToken;

use crate::function::MINUTE;

const SCHEMA: &str = include_str!("../../../examples/consumer/schema.sql");

/// A database with the example's table, and the URL of a consumer with minimal privileges.
async fn database() -> (Database, String) {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_consumer").await;
    // The superuser is named `outbox`, so by default its tables would go into that schema.
    db.run("SET search_path TO public").await;
    db.run(SCHEMA).await;
    db.run("GRANT SELECT, INSERT, UPDATE ON revenue TO outbox_consumer").await;
    (db, url)
}

async fn consumer(url: &str) -> Function {
    let mut command = program("consumer");
    command.env("OUTBOX_DATABASE_URL", url);
    Function::start(command).await
}

/// Enqueues `n` orders of `i` cents each. `customer` and `group` are SQL expressions over `i`.
async fn enqueue(db: &Database, n: usize, customer: &str, group: &str) {
    let sql = format!(
        "SELECT outbox.enqueue('orders', 'order.placed.v1',
                               json_build_object('customer', {customer}, 'cents', i)::text,
                               message_group => {group})
         FROM generate_series(1, {n}) AS i"
    );
    db.run(&sql).await;
}

/// Publishes all due messages to a target on the local stack, and returns their number.
async fn publish(db: &Database, target: &str) -> usize {
    publish_by(db, &Queue::sdk_config(), target).await
}

async fn publish_by(db: &Database, config: &SdkConfig, target: &str) -> usize {
    let to = destinations([queue_at("orders", target)]);
    let relay = relay(db, config, to, RunPolicy::default());
    let report = relay.run(None, &CancellationToken::new()).await.unwrap();
    report.dispatched.try_into().unwrap()
}

/// Makes the first `n` messages due again, as after a crash between SQS accepting them and their
/// mark.
async fn forget_marks(db: &Database, n: usize) {
    db.run(&format!("UPDATE outbox.message SET dispatched_at = NULL WHERE id <= {n}")).await;
    db.expire_leases().await;
}

/// The sum of a field over all batches that a consumer has logged.
fn logged(consumer: &Function, field: &str) -> usize {
    let output = consumer.process.output();
    let lines = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let batches = lines.filter(|line| line["message"] == "batch consumed");
    batches.map(|line| line[field].as_u64().unwrap()).sum::<u64>().try_into().unwrap()
}

/// Each order had one effect, each duplicate was recognized, and both consumers took part.
async fn assert_one_effect_each(
    db: &Database,
    consumers: [&Function; 2],
    n_messages: usize,
    n_copies: usize,
) {
    let n_orders = i64::try_from(n_messages).unwrap();
    let effects: i64 = db.value("SELECT coalesce(sum(n_orders), 0)::bigint FROM revenue").await;
    assert_eq!(effects, n_orders);
    let cents: i64 = db.value("SELECT sum(cents)::bigint FROM revenue").await;
    assert_eq!(cents, (1..=n_orders).sum::<i64>());
    let taken: i64 = db.value("SELECT count(*) FROM outbox.inbox").await;
    assert_eq!(taken, n_orders);
    let sum = |field| consumers.iter().map(|consumer| logged(consumer, field)).sum::<usize>();
    let all_logged =
        async || (sum("handled") == n_messages && sum("copies") == n_copies).then_some(());
    eventually("both consumers to log all batches", all_logged).await;
    assert!(consumers.iter().all(|consumer| logged(consumer, "handled") > 0));
}

#[tokio::test]
async fn messages_delivered_twice_by_sqs_have_one_effect_each() {
    const MESSAGES: usize = 300;
    const COPIES: usize = 90;
    let (db, url) = database().await;
    let dead = Queue::standard().await;
    let queue = Queue::with_dead_letters(&dead, 3, 300).await;
    let a = consumer(&url).await;
    let b = consumer(&url).await;
    enqueue(&db, MESSAGES, "'customer-' || i % 97", "NULL").await;

    let n_done = AtomicUsize::new(0);
    let consume = async |function: &Function| {
        while n_done.load(Ordering::SeqCst) < MESSAGES + COPIES {
            let Some(polled) = queue.poll(function).await else { continue };
            assert_eq!(polled.reported, [""; 0]);
            n_done.fetch_add(polled.done.len(), Ordering::SeqCst);
        }
    };
    let publish_twice = async {
        assert_eq!(publish(&db, queue.url()).await, MESSAGES);
        forget_marks(&db, COPIES).await;
        assert_eq!(publish(&db, queue.url()).await, COPIES);
    };
    // Two containers with two pollers each, so that the next batch is received during an
    // invocation.
    tokio::join!(publish_twice, consume(&a), consume(&a), consume(&b), consume(&b));

    assert_one_effect_each(&db, [&a, &b], MESSAGES, COPIES).await;
    assert!(queue.is_drained().await && dead.is_drained().await);
}

/// The scripted endpoint stands in for SQS, because the local stack handles only a hundred requests
/// a second.
#[tokio::test]
async fn ten_thousand_messages_of_which_three_thousand_come_twice_have_ten_thousand_effects() {
    const MESSAGES: usize = 10_000;
    const COPIES: usize = 3_000;
    let (db, url) = database().await;
    let endpoint = Endpoint::start();
    let target = endpoint.queue_url("orders");
    enqueue(&db, MESSAGES, "'customer-' || i % 97", "NULL").await;
    assert_eq!(publish_by(&db, &endpoint.sdk_config(), &target).await, MESSAGES);
    forget_marks(&db, COPIES).await;
    assert_eq!(publish_by(&db, &endpoint.sdk_config(), &target).await, COPIES);

    // A standard queue keeps no order, so a duplicate may come before its original, or at the same
    // time.
    let mut accepted = endpoint.accepted();
    fastrand::Rng::with_seed(7).shuffle(&mut accepted);
    let (for_a, for_b) = accepted.split_at(accepted.len() / 2);
    let consume = async |function: &Function, messages: &[Received]| {
        for batch in messages.chunks(10) {
            let records: Vec<Value> = batch.iter().map(record).collect();
            let answer = function.invoke(&json!({ "Records": records }), MINUTE).await.unwrap();
            assert_eq!(answer["batchItemFailures"], json!([]));
        }
    };
    let a = consumer(&url).await;
    let b = consumer(&url).await;
    tokio::join!(consume(&a, for_a), consume(&b, for_b));

    assert_one_effect_each(&db, [&a, &b], MESSAGES, COPIES).await;
}

/// A message that the endpoint accepted, as Lambda hands it to a function.
fn record(message: &Received) -> Value {
    let attributes = message.attributes.iter().map(|(name, (data_type, value))| {
        (name.clone(), json!({ "dataType": data_type, "stringValue": value }))
    });
    json!({
        "messageId": message.broker_message_id,
        "body": message.body,
        "messageAttributes": attributes.collect::<Map<_, _>>(),
        "eventSourceARN": "arn:aws:sqs:us-east-1:000000000000:orders",
    })
}

/// The messages go through a topic without raw message delivery.
#[tokio::test]
async fn poison_messages_end_in_the_dead_letter_queue_and_the_rest_are_handled() {
    let (db, url) = database().await;
    let dead = Queue::standard().await;
    let queue = Queue::with_dead_letters(&dead, 2, 1).await;
    let topic = Topic::standard().await;
    topic.deliver_wrapped_to(&queue).await;
    let consumer = consumer(&url).await;
    enqueue(&db, 30, "CASE WHEN i % 10 <> 0 THEN 'customer-s3cret' END", "NULL").await;
    db.run(
        r#"SELECT outbox.enqueue('orders', 'order.cancelled.v1', '{"customer":"c","cents":1}')"#,
    )
    .await;
    assert_eq!(publish(&db, topic.arn()).await, 31);
    queue.send_foreign(r#"{"customer":"foreign-s3cret","cents":1}"#).await;

    while !queue.is_drained().await {
        queue.poll(&consumer).await;
    }
    let effects: i64 = db.value("SELECT coalesce(sum(n_orders), 0)::bigint FROM revenue").await;
    assert_eq!(effects, 27, "{}", consumer.process.output());
    let mut bodies = Vec::new();
    while bodies.len() < 5 {
        bodies.append(&mut dead.bodies().await);
    }
    let is_foreign = |body: &&String| body.contains("foreign-s3cret");
    assert_eq!((bodies.len(), bodies.iter().filter(is_foreign).count()), (5, 1), "{bodies:?}");
    assert!(dead.is_drained().await);

    let log = consumer.process.output();
    assert!(log.contains("no_message_id") && log.contains("is not the JSON"), "{log}");
    assert!(log.contains("no handler for this type"), "{log}");
    assert!(!log.contains("s3cret"), "a payload is in the log: {log}");
}

#[tokio::test]
async fn on_a_fifo_queue_a_failure_blocks_only_its_own_group_which_stays_in_order() {
    let (db, url) = database().await;
    let dead = Queue::fifo().await;
    let queue = Queue::with_dead_letters(&dead, 100, 1).await;
    let consumer = consumer(&url).await;
    // Log the effects in sequence, and make the message with 5 cents fail.
    db.run(
        "CREATE TABLE effect (n int GENERATED ALWAYS AS IDENTITY, customer text, cents bigint);
         CREATE FUNCTION told() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
         BEGIN
             INSERT INTO effect (customer, cents)
             VALUES (NEW.customer, NEW.cents - CASE TG_OP WHEN 'UPDATE' THEN OLD.cents ELSE 0 END);
             RETURN NEW;
         END $$;
         CREATE TRIGGER told AFTER INSERT OR UPDATE ON revenue FOR EACH ROW EXECUTE FUNCTION told();
         ALTER TABLE effect ADD CONSTRAINT not_five CHECK (cents <> 5)",
    )
    .await;
    enqueue(&db, 20, "CASE i % 2 WHEN 0 THEN 'even' ELSE 'odd' END", "'g' || i % 2").await;
    assert_eq!(publish(&db, queue.url()).await, 20);

    let effects = async |customer: &str| -> Vec<i64> {
        let sql = "SELECT cents FROM effect WHERE customer = $1 ORDER BY n";
        let rows = db.client.query(sql, &[&customer]).await.unwrap();
        rows.iter().map(|row| row.get(0)).collect()
    };
    let evens: Vec<i64> = (2..=20).step_by(2).collect();
    let mut n_reported = 0;
    while effects("even").await != evens || n_reported == 0 {
        n_reported += queue.poll(&consumer).await.map_or(0, |polled| polled.reported.len());
    }
    assert_eq!(effects("odd").await, [1, 3], "the group waits for its failed message");
    assert!(consumer.process.output().contains("not_five"), "{}", consumer.process.output());

    db.run("ALTER TABLE effect DROP CONSTRAINT not_five").await;
    while !queue.is_drained().await {
        queue.poll(&consumer).await;
    }
    let odds: Vec<i64> = (1..=19).step_by(2).collect();
    assert_eq!((effects("odd").await, effects("even").await), (odds, evens));
    tokio::time::timeout(Duration::from_mins(1), dead.bodies()).await.unwrap();
    assert!(dead.is_drained().await);
}
