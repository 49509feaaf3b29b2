//! Messages that are larger than their queue takes: the body goes to S3, and a consumer with AWS's own extended client gets it
//! back byte for byte.

use std::time::{Duration, Instant};

use outbox::{ClaimCheck, Destination, NewMessage, RunPolicy};
use outbox_engine::Relay;
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{
    Bucket, Database, Limit, Queue, ScriptedS3, consumer, destinations, eventually, late_retries,
    queue_at, relay, with_enough_time,
};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

/// More than any queue takes.
const LARGE: usize = 3 * 1024 * 1024;

/// Of the scripted endpoint's destinations: whatever has more bytes is stored.
const ABOVE: usize = 2_000;

/// The margin before a run's deadline. Uploads end where it begins, so no test waits for it.
const MARGIN: Duration = Duration::from_secs(10);

fn payload(n_bytes: usize) -> String {
    let text: String = "\u{e9}x ".chars().cycle().take(n_bytes).collect();
    let mut payload = json!({ "text": text }).to_string();
    while payload.len() > n_bytes {
        payload.truncate(payload.floor_char_boundary(n_bytes));
    }
    payload
}

fn message(payload: String) -> NewMessage {
    let message = NewMessage::new("orders", "order.placed.v1", payload);
    NewMessage { content_type: Some("text/plain".to_owned()), ..message }
}

/// Lets producers enqueue as much for `orders`.
async fn allow(db: &Database, max_bytes: usize) {
    let sql = "INSERT INTO outbox.destination (name, max_bytes) VALUES ('orders',";
    db.run(&format!("{sql} {max_bytes})")).await;
}

#[tokio::test]
async fn the_extended_client_of_python_reads_three_megabytes() {
    for queue in [Queue::standard().await, Queue::fifo().await] {
        let (db, bucket) = (Database::fresh().await, Bucket::create().await);
        allow(&db, 4 * 1024 * 1024).await;
        let large = message(payload(LARGE)).in_group("customer-7");
        let digest: String = {
            db.enqueue([large.clone(), message("small".to_owned()).in_group("customer-7")]).await;
            let sql = "SELECT encode(sha256(convert_to(payload, 'UTF8')), 'hex') FROM outbox.message ORDER BY id LIMIT 1";
            db.value(sql).await
        };
        let claim_check = ClaimCheck::parse(&bucket.archive_url(), 1_048_576).unwrap();
        let to = Destination { claim_check: Some(claim_check), ..queue_at("orders", queue.url()) };
        let relay = relay(&db, &Queue::sdk_config(), destinations([to]), RunPolicy::default());
        let report = relay.run(None, &CancellationToken::new()).await.unwrap();
        assert_eq!(report.dispatched, 2);

        let read = consumer("extended_client.py", &[queue.url(), bucket.name(), "2"], "").await;
        let mut read: Vec<Value> =
            read.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        read.sort_by_key(|message| std::cmp::Reverse(message[1].as_u64()));
        assert_eq!(read[0][1], large.payload.len());
        assert_eq!(read[0][2], digest);
        assert_eq!(read[1][1], 5);
        let id: String =
            db.value("SELECT message_id::text FROM outbox.message ORDER BY id LIMIT 1").await;
        assert_eq!(read[0][0], id);
    }
}

#[tokio::test]
async fn enqueue_takes_as_much_as_the_destination_allows_and_one_mebibyte_where_nothing_is_said() {
    let db = Database::fresh().await;
    let enqueue = async |payload: String| {
        outbox_store::enqueue(&db.client, &message(payload)).await.map_err(|e| e.to_string())
    };
    let refused = enqueue(payload(1_100_000)).await.unwrap_err();
    assert!(refused.contains("1048576 bytes with all attributes"), "{refused}");
    assert!(refused.contains("through S3: give the destination a claim_check"), "{refused}");
    allow(&db, 2 * 1024 * 1024).await;
    enqueue(payload(1_100_000)).await.unwrap();
    let refused = enqueue(payload(2 * 1024 * 1024)).await.unwrap_err();
    assert!(refused.contains("2097152 bytes with all attributes"), "{refused}");
    // A topic takes less than a queue.
    db.run("UPDATE outbox.destination SET max_bytes = 262144").await;
    enqueue(payload(262_000)).await.unwrap();
    let refused = enqueue(payload(262_144)).await.unwrap_err();
    assert!(refused.contains("262144 bytes with all attributes"), "{refused}");
}

/// The place of the eighth is taken by the attribute that tells how large the body in S3 is.
#[tokio::test]
async fn enqueue_takes_seven_headers_of_a_message_that_must_go_to_s3() {
    let db = Database::fresh().await;
    allow(&db, 2 * 1024 * 1024).await;
    let enqueue = async |n_headers: usize, n_bytes: usize| {
        let headers = (0..n_headers).map(|n| (format!("h{n}"), json!("x"))).collect();
        let message = NewMessage { headers, ..message(payload(n_bytes)) };
        outbox_store::enqueue(&db.client, &message).await.map_err(|e| e.to_string())
    };
    enqueue(7, 1_100_000).await.unwrap();
    enqueue(8, 1_000_000).await.unwrap();
    let refused = enqueue(8, 1_100_000).await.unwrap_err();
    assert!(refused.contains("has 8 entries; allowed: 7"), "{refused}");
}

#[tokio::test]
async fn a_producer_needs_no_further_right_to_enqueue_a_large_message() {
    let db = Database::fresh().await;
    allow(&db, 2 * 1024 * 1024).await;
    let url = db.url_as("outbox_producer").await;
    let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    outbox_store::enqueue(&client, &message(payload(1_100_000))).await.unwrap();
}

/// A relay that sends to the scripted endpoint and stores in the scripted S3.
struct Scene {
    db: Database,
    endpoint: Endpoint,
    s3: ScriptedS3,
    relay: Relay<outbox_publish::AwsPublisher>,
}

impl Scene {
    fn set(db: Database) -> Self {
        let (endpoint, s3) = (Endpoint::start(), ScriptedS3::start());
        let claim_check = ClaimCheck::parse("s3://my-bucket/outbox", ABOVE).unwrap();
        let checked = |name: &str, target: &str| Destination {
            claim_check: Some(claim_check.clone()),
            ..queue_at(name, &endpoint.queue_url(target))
        };
        let all = destinations([
            checked("orders", "orders.fifo"),
            queue_at("mail", &endpoint.queue_url("mail")),
        ]);
        let config = endpoint.sdk_config();
        let publisher = outbox_publish::AwsPublisher::new(&config).storing_by(&s3.sdk_config());
        let policy = RunPolicy { deadline_margin: MARGIN, ..late_retries() };
        let relay = Relay::new(db.store(), publisher, all, policy, "test".to_owned());
        Self { db, endpoint, s3, relay }
    }

    async fn run(&self) -> outbox_engine::RunReport {
        self.relay.run(None, &CancellationToken::new()).await.unwrap()
    }
}

/// The cases run side by side, because a relay pauses its uploads for ten seconds after three failures.
#[tokio::test]
async fn a_bucket_that_takes_nothing_keeps_only_large_messages_waiting_and_kills_none() {
    tokio::join!(
        only_the_large_message_waits(403, "AccessDenied"),
        only_the_large_message_waits(503, "SlowDown"),
        only_the_large_message_waits(404, "NoSuchBucket"),
    );
}

async fn only_the_large_message_waits(status: u16, code: &str) {
    let scene = Scene::set(Database::fresh().await);
    let ids = scene
        .db
        .enqueue([
            message(payload(5_000)).in_group("a"),
            message("small".to_owned()).in_group("b"),
            NewMessage::new("mail", "order.placed.v1", "neighbour"),
        ])
        .await;
    // The SDK tries three times.
    scene.s3.answer_next((0..3).map(|_| Answer::error(status, code, "for now")));
    let report = scene.run().await;
    assert_eq!((report.dispatched, report.retried, report.dead), (2, 1, 0), "{code}");
    let sql = format!("SELECT attempts FROM outbox.message WHERE id = {}", ids[0]);
    assert_eq!(scene.db.value::<i32>(&sql).await, 0, "{code} is not the message's fault");
    let sql = format!("SELECT last_error_code FROM outbox.message WHERE id = {}", ids[0]);
    assert_eq!(scene.db.value::<String>(&sql).await, format!("S3.{code}"));

    let sent = async || {
        tokio::time::sleep(Duration::from_millis(250)).await; // Each try is a whole run.
        scene.db.everything_is_due().await;
        scene.db.run("UPDATE outbox.destination SET probe_at = now() WHERE probe_at > now()").await;
        (scene.run().await.dispatched == 1).then_some(())
    };
    eventually("the large one to be sent", sent).await;
    assert_eq!(scene.s3.contents().len(), 1, "each attempt writes the same object");
    let pointer = scene.endpoint.bodies().pop().unwrap();
    assert!(pointer.starts_with("[\"software.amazon.payloadoffloading.PayloadS3Pointer\""));
    assert_eq!(scene.db.count("dispatched").await, 3);
}

/// Else each run would begin with bodies that wait for a bucket that takes none, and hold up others meanwhile.
#[tokio::test]
async fn a_run_knows_what_s3_said_to_the_one_before() {
    let scene = Scene::set(Database::fresh().await);
    let enqueue = async |n: usize| {
        scene.db.enqueue((0..n).map(|_| message(payload(5_000)))).await;
    };
    enqueue(3).await;
    // Enough for all: a trial that succeeded would let the rest go.
    scene.s3.answer_next((0..23).map(|_| Answer::error(403, "AccessDenied", "for now")));
    assert_eq!(scene.run().await.retried, 3);
    let (calls, before) = (scene.s3.calls(), Instant::now());
    enqueue(20).await;
    scene.run().await;
    // One each ten seconds, which a machine that stands still may take to be over.
    let tries = before.elapsed().as_secs() / 10 + 1;
    assert!(((scene.s3.calls() - calls) as u64) < 1 + tries, "{} calls", scene.s3.calls());
}

/// A captive portal, or a proxy's page.
#[tokio::test]
async fn what_answers_in_place_of_s3_has_stored_nothing() {
    let scene = Scene::set(Database::fresh().await);
    scene.db.enqueue([message(payload(5_000)).in_group("a")]).await;
    scene.s3.answer_next([Answer::raw(200, "<html>welcome</html>")]);
    let report = scene.run().await;
    assert_eq!((report.dispatched, report.retried), (0, 1));
    assert_eq!(scene.endpoint.accepted().len(), 0, "no pointer to nothing");
}

#[tokio::test]
async fn a_group_waits_for_its_large_message_and_stays_in_order() {
    let scene = Scene::set(Database::fresh().await);
    let large = message(payload(5_000)).in_group("a");
    scene.db.enqueue([large, message("after".to_owned()).in_group("a")]).await;
    scene.s3.answer_next((0..3).map(|_| Answer::error(503, "SlowDown", "for now")));
    let report = scene.run().await;
    assert_eq!((report.dispatched, report.retried, report.released), (0, 1, 1));
    let sent = async || {
        scene.db.everything_is_due().await;
        scene.db.run("UPDATE outbox.destination SET probe_at = now() WHERE probe_at > now()").await;
        scene.run().await;
        (scene.db.count("dispatched").await == 2).then_some(())
    };
    eventually("both to be sent", sent).await;
    let bodies = scene.endpoint.bodies();
    assert!(bodies[0].starts_with("[\"software"), "{bodies:?}");
    assert_eq!(bodies[1], "after");
}

#[tokio::test]
async fn what_was_stored_and_not_sent_is_stored_again_under_the_same_key() {
    let scene = Scene::set(Database::fresh().await);
    scene.db.enqueue([message(payload(5_000)).in_group("a")]).await;
    scene.endpoint.answer_next([Answer::fail(["0"], "InternalError")]);
    assert_eq!(scene.run().await.retried, 1);
    scene.db.everything_is_due().await;
    assert_eq!(scene.run().await.dispatched, 1);
    assert_eq!((scene.s3.calls(), scene.s3.contents().len()), (2, 1));
    let received = scene.endpoint.received();
    assert_eq!(received[0].body, received[1].body, "every copy points to the same object");
    let (kind, size) = &received[0].attributes["ExtendedPayloadSize"];
    assert_eq!((kind.as_str(), size.as_str()), ("Number", "5000"));
}

/// More large messages than may be on their way to S3 at once, which does not answer.
async fn with_more_bodies_than_go_at_once() -> Scene {
    let scene = Scene::set(Database::fresh().await);
    scene.db.enqueue((0..12).map(|_| message(payload(5_000)))).await;
    scene.s3.answer_next((0..8).map(|_| Answer::Hang));
    scene
}

/// Nothing was sent, no attempt is lost, and the next run sends it all.
async fn all_were_handed_back(scene: &Scene, report: &outbox_engine::RunReport) {
    assert_eq!((report.released, report.retried, report.dispatched), (12, 0, 0));
    let untouched =
        "SELECT count(*) FROM outbox.message WHERE attempts = 0 AND locked_until IS NULL";
    assert_eq!(scene.db.value::<i64>(untouched).await, 12);
    assert_eq!(scene.run().await.dispatched, 12);
}

#[tokio::test]
async fn a_run_that_is_stopped_waits_for_no_body_and_hands_its_messages_back() {
    let scene = with_more_bodies_than_go_at_once().await;
    let stop = CancellationToken::new();
    let run = async { (scene.relay.run(None, &stop).await.unwrap(), Instant::now()) };
    let ((report, ended), stopped) = tokio::join!(run, async {
        scene.s3.calls_reached(8).await;
        stop.cancel();
        Instant::now()
    });
    assert!(ended - stopped < Duration::from_secs(10), "{:?}", ended - stopped);
    all_were_handed_back(&scene, &report).await;
}

#[tokio::test]
async fn a_run_that_meets_its_deadline_hands_back_messages_whose_bodies_are_on_their_way() {
    Box::pin(with_enough_time(Duration::from_secs(1), uploads_are_cut_after)).await;
}

async fn uploads_are_cut_after(time: Duration) -> Limit {
    let scene = with_more_bodies_than_go_at_once().await;
    let deadline = Instant::now() + time + MARGIN;
    let report = scene.relay.run(Some(deadline), &CancellationToken::new()).await.unwrap();
    assert!(Instant::now() < deadline);
    if scene.s3.calls() < 8 {
        return Limit::TooShort;
    }
    assert_eq!(scene.s3.calls(), 8);
    all_were_handed_back(&scene, &report).await;
    Limit::LongEnough
}
