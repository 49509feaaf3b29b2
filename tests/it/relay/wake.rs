//! When the relay schedules its next wake, and how producers wake it.
//!
//! A *wake* is a small SQS message that starts a relay run. A *source* is one of many outboxes that
//! a relay serves.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use outbox_producer::Waker;
use outbox_store::NextWake;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Queue, eventually};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

/// An SQS that counts its requests, and gives each the same answer.
pub(crate) struct Sqs {
    pub(crate) url: String,
    n_requests: Arc<AtomicUsize>,
}

impl Sqs {
    pub(crate) async fn answering(error_code: Option<&str>) -> Self {
        let (status, body) = error_code
            .map_or((200, "{}".to_owned()), |code| (400, format!(r#"{{"__type":"{code}"}}"#)));
        let answer = format!(
            "HTTP/1.1 {status} \r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let sqs = Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            n_requests: Arc::default(),
        };
        let n_requests = Arc::clone(&sqs.n_requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let mut stream = BufReader::new(stream);
                _ = stream.read_until(b'}', &mut Vec::new()).await;
                n_requests.fetch_add(1, Ordering::Relaxed);
                _ = stream.write_all(answer.as_bytes()).await;
            }
        });
        sqs
    }

    pub(crate) async fn received(&self, n: usize) {
        eventually("a wake", async || (self.n_requests.load(Ordering::Relaxed) == n).then_some(()))
            .await;
    }
}

fn waker(url: &str) -> Waker {
    Waker::new(
        &Queue::sdk_config().into_builder().endpoint_url(url).build(),
        format!("{url}/0/wake"),
    )
}

#[tokio::test]
async fn each_burst_of_commits_sends_one_wake_even_if_sqs_refused_the_previous_one() {
    for error_code in [None, Some("AccessDenied")] {
        let sqs = Sqs::answering(error_code).await;
        let waker = waker(&sqs.url);
        for n_bursts in 1..=3 {
            (0..1_000).for_each(|_| waker.wake());
            sqs.received(n_bursts).await;
        }
        waker.flush().await;
        sqs.received(3).await;
    }
}

#[tokio::test]
async fn flush_returns_and_wake_now_times_out_if_the_wake_queue_never_responds() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let waker = waker(&format!("http://{}", silent.local_addr().unwrap()));
    waker.wake();
    let ((), sent) = tokio::join!(waker.flush(), waker.wake_now());
    assert_eq!(sent.unwrap_err().code(), "timeout");
}

/// Each of a thousand sources is woken three times, and the last `Waker` is dropped at once.
#[tokio::test]
async fn wakes_for_many_sources_are_sent_in_batches_even_if_the_waker_is_dropped() {
    let endpoint = Endpoint::start();
    let waker = Waker::new(&endpoint.sdk_config(), endpoint.queue_url("wake"));
    for n in 0..3_000 {
        waker.for_source(&format!("t{:03}", n % 1_000)).wake();
    }
    drop(waker);
    let distinct = || endpoint.bodies().into_iter().collect::<BTreeSet<_>>();
    eventually("all wakes", async || (distinct().len() == 1_000).then_some(())).await;
    assert_eq!(distinct(), (0..1_000).map(|n| format!(r#"{{"source":"t{n:03}"}}"#)).collect());
    assert!(endpoint.calls() <= 200, "{} requests", endpoint.calls());
}

#[tokio::test]
async fn a_wake_names_its_source_and_an_invalid_name_sends_nothing() {
    let cases: Value = serde_json::from_str(include_str!("../../../clients/cases.json")).unwrap();
    let endpoint = Endpoint::start();
    let waker = Waker::new(&endpoint.sdk_config(), endpoint.queue_url("wake"));
    let mut expected = BTreeSet::from(["wake".to_owned()]);
    waker.wake();
    for case in cases["wakes"].as_array().unwrap() {
        let named = waker.for_source(case["source"].as_str().unwrap());
        named.wake();
        match case["body"].as_str() {
            Some(body) => _ = expected.insert(body.to_owned()),
            None => assert_eq!(named.wake_now().await.unwrap_err().code(), "invalid_source"),
        }
    }
    let bodies =
        eventually("the wakes", async || Some(endpoint.bodies()).filter(|it| !it.is_empty()));
    assert_eq!(bodies.await.into_iter().collect::<BTreeSet<_>>(), expected);
}

async fn next_wake(db: &Database, arrived: Option<i64>) -> Option<NextWake> {
    db.store().next_wake(&["orders".to_owned()], arrived, 0).await.unwrap()
}

#[tokio::test]
async fn the_next_wake_comes_when_a_message_can_be_claimed() {
    let db = Database::fresh().await;
    let set = |change: &str| format!("UPDATE outbox.message SET {change}");
    let state = |columns: &str| format!("INSERT INTO outbox.destination {columns}");
    let hold = "dead_at = now(), dead_reason = 'refused', holds_group = message_group IS NOT NULL WHERE id = 1";
    // Each case has the hours until the wake: for two ungrouped messages, and for a group of two.
    for (change, ungrouped, grouped) in [
        (set("attempts = 0"), Some(0), Some(0)),
        (set("dispatched_at = now()"), None, None),
        (set("destination = 'unknown'"), None, None),
        (set("available_at = now() + id * interval '2 hours'"), Some(2), Some(2)),
        (set("available_at = 'infinity'"), Some(24), Some(24)),
        (set("available_at = '-infinity'"), Some(0), Some(0)),
        (set("available_at = now() + '3 hours', first_failed_at = now()"), Some(3), Some(3)),
        (set("available_at = now() + '3 hours' WHERE id = 1"), Some(0), Some(3)),
        (set("locked_until = now() + '1 hour'"), Some(1), Some(1)),
        (set("locked_until = now() + '1 hour', available_at = now()"), Some(1), Some(1)),
        (set(hold), Some(0), None),
        (state("(name, paused_at, paused_by) VALUES ('*', now(), 'test')"), None, None),
        (
            state(
                "(name, breaker_opened_at, probe_at) VALUES ('orders', now(), now() + '4 hours')",
            ),
            Some(4),
            Some(4),
        ),
    ] {
        for (group, hours) in [("NULL", ungrouped), ("'g'", grouped)] {
            db.run("TRUNCATE outbox.message, outbox.destination RESTART IDENTITY").await;
            db.insert(2, "'orders'", group).await;
            db.run(&change).await;
            let found = next_wake(&db, None).await.map(|wake| (wake.delay.as_secs() + 60) / 3_600);
            assert_eq!(found, hours, "{change}, group {group}");
        }
    }
}

#[tokio::test]
async fn wakes_back_off_for_a_due_message_that_no_run_can_send() {
    let db = Database::fresh().await;
    db.pending(1).await;
    for (n_futile, seconds) in [(0, 1), (3, 1), (6, 8), (u8::MAX, 1_024)] {
        let wake = db.store().next_wake(&["orders".to_owned()], None, n_futile).await.unwrap();
        assert_eq!(wake.unwrap().delay.as_secs(), seconds);
    }
}

#[tokio::test]
async fn delayed_wakes_do_not_pile_up() {
    let db = Database::fresh().await;
    let (store, mut sent) = (db.store(), Vec::new());
    // The worst order: each message is due before all earlier ones.
    for minutes in (10..110).rev() {
        db.run(&format!(
            "SELECT outbox.enqueue('orders', 't', 'p', available_at => now() + '{minutes} minutes')"
        ))
        .await;
        while let Some(wake) = store.next_wake(&["orders".to_owned()], None, 0).await.unwrap() {
            assert!(
                wake.delay.as_secs() <= minutes * 60 && sent.len() < 12,
                "{wake:?} after {sent:?}"
            );
            store.wake_sent(wake).await.unwrap();
            sent.push(wake);
        }
    }
    let earliest = sent.pop().unwrap();
    assert!(
        next_wake(&db, Some(earliest.key)).await.is_some(),
        "a wake that came early is replaced"
    );
}

#[tokio::test]
async fn frequent_runs_do_not_fill_the_table_of_runs() {
    let db = Database::fresh().await;
    let record = "SELECT outbox.record_run(f, 'test', 1, NULL, '{}') FROM unnest(ARRAY['relay', 'purge']) AS f";
    db.run(&format!("{record}; SELECT setval('outbox.run_id_seq', 60000); {record}")).await;
    let kept: String =
        db.value("SELECT string_agg(function, ' ' ORDER BY id) FROM outbox.run").await;
    assert_eq!(kept, "purge relay purge");
}
