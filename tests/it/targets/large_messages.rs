//! Messages over their queue's size limit. The body goes to S3, and AWS's extended client gets it
//! back byte for byte.

use std::time::{Duration, Instant};

use outbox::{ClaimCheck, Destination, NewMessage, RunPolicy};
use outbox_engine::Relay;
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{
    Bucket, Database, Limit, Queue, ScriptedS3, committed, consumer, destinations, eventually,
    late_retries, queue_at, relay, with_enough_time,
};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

/// Over the size limit of any queue.
const LARGE: usize = 3 * 1024 * 1024;

/// In tests with the scripted endpoint, larger messages go to S3.
const S3_THRESHOLD: usize = 2_000;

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

/// Sets the size limit that `enqueue` applies to `orders`.
async fn set_max_bytes(db: &Database, max_bytes: usize) {
    let sql = "INSERT INTO outbox.destination (name, max_bytes) VALUES ('orders',";
    db.run(&format!("{sql} {max_bytes})")).await;
}

#[tokio::test]
async fn the_extended_client_of_python_reads_three_megabytes() {
    for queue in [Queue::standard().await, Queue::fifo().await] {
        let (db, bucket) = (Database::fresh().await, Bucket::create().await);
        set_max_bytes(&db, 4 * 1024 * 1024).await;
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
async fn enqueue_applies_the_destinations_size_limit_or_else_one_mebibyte() {
    let db = Database::fresh().await;
    let enqueue = async |payload: String| {
        committed(&mut db.connect().await, async |it| {
            outbox_producer::enqueue(it, &message(payload)).await
        })
        .await
        .map_err(|e| e.to_string())
    };
    let refused = enqueue(payload(1_100_000)).await.unwrap_err();
    assert!(refused.contains("1048576 bytes with all attributes"), "{refused}");
    assert!(refused.contains("through S3: give the destination a claim_check"), "{refused}");
    set_max_bytes(&db, 2 * 1024 * 1024).await;
    enqueue(payload(1_100_000)).await.unwrap();
    let refused = enqueue(payload(2 * 1024 * 1024)).await.unwrap_err();
    assert!(refused.contains("2097152 bytes with all attributes"), "{refused}");
    // The limit can also be lower than the default, as for a topic.
    db.run("UPDATE outbox.destination SET max_bytes = 262144").await;
    enqueue(payload(262_000)).await.unwrap();
    let refused = enqueue(payload(262_144)).await.unwrap_err();
    assert!(refused.contains("262144 bytes with all attributes"), "{refused}");
}

/// The attribute `ExtendedPayloadSize` takes the place of the eighth header.
#[tokio::test]
async fn enqueue_allows_only_seven_headers_on_a_message_that_must_go_to_s3() {
    let db = Database::fresh().await;
    set_max_bytes(&db, 2 * 1024 * 1024).await;
    let enqueue = async |n_headers: usize, n_bytes: usize| {
        let headers = (0..n_headers).map(|n| (format!("h{n}"), json!("x"))).collect();
        let message = NewMessage { headers, ..message(payload(n_bytes)) };
        committed(&mut db.connect().await, async |it| outbox_producer::enqueue(it, &message).await)
            .await
            .map_err(|e| e.to_string())
    };
    enqueue(7, 1_100_000).await.unwrap();
    enqueue(8, 1_000_000).await.unwrap();
    let refused = enqueue(8, 1_100_000).await.unwrap_err();
    assert!(refused.contains("has 8 entries; allowed: 7"), "{refused}");
}

#[tokio::test]
async fn a_producer_needs_no_extra_privilege_to_enqueue_a_large_message() {
    let db = Database::fresh().await;
    set_max_bytes(&db, 2 * 1024 * 1024).await;
    let url = db.url_as("outbox_producer").await;
    let (mut client, connection) =
        tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    committed(&mut client, async |it| {
        outbox_producer::enqueue(it, &message(payload(1_100_000))).await
    })
    .await
    .unwrap();
}

/// A relay that sends to the scripted endpoint and stores in the scripted S3.
struct Fixture {
    db: Database,
    endpoint: Endpoint,
    s3: ScriptedS3,
    relay: Relay<outbox_publish::AwsPublisher>,
}

impl Fixture {
    fn new(db: Database) -> Self {
        let (endpoint, s3) = (Endpoint::start(), ScriptedS3::start());
        let claim_check = ClaimCheck::parse("s3://my-bucket/outbox", S3_THRESHOLD).unwrap();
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

/// The cases run concurrently, because a relay pauses its uploads for ten seconds after three
/// failures.
#[tokio::test]
async fn a_failing_bucket_delays_only_large_messages_and_makes_none_dead() {
    tokio::join!(
        only_the_large_message_waits(403, "AccessDenied"),
        only_the_large_message_waits(503, "SlowDown"),
        only_the_large_message_waits(404, "NoSuchBucket"),
    );
}

async fn only_the_large_message_waits(status: u16, code: &str) {
    let fixture = Fixture::new(Database::fresh().await);
    let ids = fixture
        .db
        .enqueue([
            message(payload(5_000)).in_group("a"),
            message("small".to_owned()).in_group("b"),
            NewMessage::new("mail", "order.placed.v1", "neighbour"),
        ])
        .await;
    // The SDK tries three times.
    fixture.s3.answer_next((0..3).map(|_| Answer::error(status, code, "for now")));
    let report = fixture.run().await;
    assert_eq!((report.dispatched, report.retried, report.dead), (2, 1, 0), "{code}");
    let sql = format!("SELECT attempts FROM outbox.message WHERE id = {}", ids[0]);
    assert_eq!(fixture.db.value::<i32>(&sql).await, 0, "{code} is not the message's fault");
    let sql = format!("SELECT last_error_code FROM outbox.message WHERE id = {}", ids[0]);
    assert_eq!(fixture.db.value::<String>(&sql).await, format!("S3.{code}"));

    let sent = async || {
        tokio::time::sleep(Duration::from_millis(250)).await; // Each try is a whole run.
        fixture.db.everything_is_due().await;
        fixture
            .db
            .run("UPDATE outbox.destination SET probe_at = now() WHERE probe_at > now()")
            .await;
        (fixture.run().await.dispatched == 1).then_some(())
    };
    eventually("the large one to be sent", sent).await;
    assert_eq!(fixture.s3.contents().len(), 1, "each attempt writes the same object");
    let pointer = fixture.endpoint.bodies().pop().unwrap();
    assert!(pointer.starts_with("[\"software.amazon.payloadoffloading.PayloadS3Pointer\""));
    assert_eq!(fixture.db.count("dispatched").await, 3);
}

/// Otherwise each run would start with uploads to a failing bucket, which delay the other messages.
#[tokio::test]
async fn a_failing_bucket_is_remembered_between_runs() {
    let fixture = Fixture::new(Database::fresh().await);
    let enqueue = async |n: usize| {
        fixture.db.enqueue((0..n).map(|_| message(payload(5_000)))).await;
    };
    enqueue(3).await;
    // Every upload must fail, because one successful trial would resume the rest.
    fixture.s3.answer_next((0..23).map(|_| Answer::error(403, "AccessDenied", "for now")));
    assert_eq!(fixture.run().await.retried, 3);
    let (calls, before) = (fixture.s3.calls(), Instant::now());
    enqueue(20).await;
    fixture.run().await;
    // The relay makes one trial upload every ten seconds, and a stalled machine may take that long.
    let tries = before.elapsed().as_secs() / 10 + 1;
    assert!(((fixture.s3.calls() - calls) as u64) < 1 + tries, "{} calls", fixture.s3.calls());
}

/// A captive portal, or a proxy's page.
#[tokio::test]
async fn a_200_response_that_is_not_from_s3_does_not_count_as_an_upload() {
    let fixture = Fixture::new(Database::fresh().await);
    fixture.db.enqueue([message(payload(5_000)).in_group("a")]).await;
    fixture.s3.answer_next([Answer::raw(200, "<html>welcome</html>")]);
    let report = fixture.run().await;
    assert_eq!((report.dispatched, report.retried), (0, 1));
    assert_eq!(fixture.endpoint.accepted().len(), 0, "no dangling pointer is sent");
}

#[tokio::test]
async fn a_group_waits_for_its_large_message_and_stays_in_order() {
    let fixture = Fixture::new(Database::fresh().await);
    let large = message(payload(5_000)).in_group("a");
    fixture.db.enqueue([large, message("after".to_owned()).in_group("a")]).await;
    fixture.s3.answer_next((0..3).map(|_| Answer::error(503, "SlowDown", "for now")));
    let report = fixture.run().await;
    assert_eq!((report.dispatched, report.retried, report.released), (0, 1, 1));
    let sent = async || {
        fixture.db.everything_is_due().await;
        fixture
            .db
            .run("UPDATE outbox.destination SET probe_at = now() WHERE probe_at > now()")
            .await;
        fixture.run().await;
        (fixture.db.count("dispatched").await == 2).then_some(())
    };
    eventually("both to be sent", sent).await;
    let bodies = fixture.endpoint.bodies();
    assert!(bodies[0].starts_with("[\"software"), "{bodies:?}");
    assert_eq!(bodies[1], "after");
}

#[tokio::test]
async fn a_retried_message_uploads_its_body_under_the_same_key() {
    let fixture = Fixture::new(Database::fresh().await);
    fixture.db.enqueue([message(payload(5_000)).in_group("a")]).await;
    fixture.endpoint.answer_next([Answer::fail(["0"], "InternalError")]);
    assert_eq!(fixture.run().await.retried, 1);
    fixture.db.everything_is_due().await;
    assert_eq!(fixture.run().await.dispatched, 1);
    assert_eq!((fixture.s3.calls(), fixture.s3.contents().len()), (2, 1));
    let received = fixture.endpoint.received();
    assert_eq!(received[0].body, received[1].body, "every copy points to the same object");
    let (kind, size) = &received[0].attributes["ExtendedPayloadSize"];
    assert_eq!((kind.as_str(), size.as_str()), ("Number", "5000"));
}

/// Twelve large messages. Eight uploads can run at once, and those eight hang.
async fn with_hanging_uploads() -> Fixture {
    let fixture = Fixture::new(Database::fresh().await);
    fixture.db.enqueue((0..12).map(|_| message(payload(5_000)))).await;
    fixture.s3.answer_next((0..8).map(|_| Answer::Hang));
    fixture
}

/// Nothing was sent, no attempt was counted, and the next run sends everything.
async fn assert_all_released(fixture: &Fixture, report: &outbox_engine::RunReport) {
    assert_eq!((report.released, report.retried, report.dispatched), (12, 0, 0));
    let untouched =
        "SELECT count(*) FROM outbox.message WHERE attempts = 0 AND locked_until IS NULL";
    assert_eq!(fixture.db.value::<i64>(untouched).await, 12);
    assert_eq!(fixture.run().await.dispatched, 12);
}

#[tokio::test]
async fn a_stopped_run_abandons_its_uploads_and_releases_their_messages() {
    let fixture = with_hanging_uploads().await;
    let stop = CancellationToken::new();
    let run = async { (fixture.relay.run(None, &stop).await.unwrap(), Instant::now()) };
    let ((report, ended), stopped) = tokio::join!(run, async {
        fixture.s3.calls_reached(8).await;
        stop.cancel();
        Instant::now()
    });
    assert!(ended - stopped < Duration::from_secs(10), "{:?}", ended - stopped);
    assert_all_released(&fixture, &report).await;
}

#[tokio::test]
async fn a_run_at_its_deadline_abandons_its_uploads_and_releases_their_messages() {
    Box::pin(with_enough_time(Duration::from_secs(1), uploads_are_cut_after)).await;
}

async fn uploads_are_cut_after(time: Duration) -> Limit {
    let fixture = with_hanging_uploads().await;
    let deadline = Instant::now() + time + MARGIN;
    let report = fixture.relay.run(Some(deadline), &CancellationToken::new()).await.unwrap();
    assert!(Instant::now() < deadline);
    if fixture.s3.calls() < 8 {
        return Limit::TooShort;
    }
    assert_eq!(fixture.s3.calls(), 8);
    assert_all_released(&fixture, &report).await;
    Limit::LongEnough
}
