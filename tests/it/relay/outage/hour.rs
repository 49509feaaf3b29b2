//! An outage of an hour, with a run each minute. It causes few requests, makes no message dead and
//! delays no other destination.
//!
//! The hour is simulated: after each run everything in the database is a minute older.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use aws_sdk_sqs::config::{AsyncSleep, SharedAsyncSleep, Sleep};
use outbox::{ClaimCheck, Destination, Entry, Failure, Outcome, RunPolicy, StoredBody};
use outbox_engine::{Relay, RunReport};
use outbox_publish::{AwsPublisher, Publish};
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Database, destinations, eventually, queue_at};
use tokio_util::sync::CancellationToken;

/// The SDK's maximum number of attempts per call.
const ATTEMPTS_OF_A_CALL: usize = 3;

/// Sends `orders` to a healthy endpoint and `dead` to a failing one. Counts the calls to the
/// failing one.
struct Publisher {
    healthy: AwsPublisher,
    failing: AwsPublisher,
    calls: Arc<AtomicUsize>,
}

impl Publish for Publisher {
    async fn publish(&self, destination: &Destination, request: &[Entry]) -> Vec<Outcome> {
        if destination.name == "orders" {
            return self.healthy.publish(destination, request).await;
        }
        self.calls.fetch_add(1, Ordering::SeqCst);
        self.failing.publish(destination, request).await
    }

    async fn store(&self, claim_check: &ClaimCheck, body: StoredBody) -> Result<(), Failure> {
        self.healthy.store(claim_check, body).await
    }
}

/// Skips the SDK's backoff of a second or two between attempts, but keeps its timeouts.
#[derive(Debug)]
struct WithoutBackoff;

impl AsyncSleep for WithoutBackoff {
    fn sleep(&self, duration: Duration) -> Sleep {
        let is_backoff = duration < Duration::from_secs(3);
        Sleep::new(tokio::time::sleep(if is_backoff { Duration::ZERO } else { duration }))
    }
}

/// A relay with two destinations, one of which will fail.
struct Stage {
    db: Database,
    healthy: Endpoint,
    failing: Endpoint,
    relay: Relay<Publisher>,
    calls: Arc<AtomicUsize>,
}

impl Stage {
    async fn new(policy: RunPolicy) -> Self {
        let db = Database::fresh().await;
        let (healthy, failing) = (Endpoint::start(), Endpoint::start());
        let to = destinations([
            queue_at("orders", &healthy.queue_url("orders")),
            queue_at("dead", &failing.queue_url("dead")),
        ]);
        let [through_healthy, through_failing] = [&healthy, &failing].map(|endpoint| {
            let config = endpoint.sdk_config().into_builder();
            let config = config.sleep_impl(SharedAsyncSleep::new(WithoutBackoff)).build();
            AwsPublisher::new(&config)
        });
        let calls = Arc::default();
        let publisher = Publisher {
            healthy: through_healthy,
            failing: through_failing,
            calls: Arc::clone(&calls),
        };
        let relay = Relay::new(db.store(), publisher, to, policy, "test".to_owned());
        db.insert(200, "'dead'", "CASE WHEN i % 2 = 0 THEN 'g' || i % 20 END").await;
        Self { db, healthy, failing, relay, calls }
    }

    /// Runs the relay, and counts its calls to the failing endpoint. Asserts that no unsent message
    /// is dead or has used an attempt.
    async fn run(&self, deadline: Option<Instant>) -> (RunReport, usize) {
        let before = self.calls.load(Ordering::SeqCst);
        let report = self.relay.run(deadline, &CancellationToken::new()).await.unwrap();
        let spent =
            "SELECT coalesce(max(attempts), 0) FROM outbox.message WHERE dispatched_at IS NULL";
        assert_eq!((self.db.count("dead").await, self.db.value::<i32>(spent).await), (0, 0));
        (report, self.calls.load(Ordering::SeqCst) - before)
    }

    /// Counts the destination's unsent messages.
    async fn left(&self, destination: &str) -> i64 {
        let left =
            "SELECT count(*) FROM outbox.message WHERE dispatched_at IS NULL AND destination";
        self.db.value(&format!("{left} = '{destination}'")).await
    }

    /// Simulates minutes of the outage, with new messages for the healthy destination in each.
    async fn minutes_pass(&self, n_minutes: u32) {
        for minute in 1..=n_minutes {
            self.db.insert(3, "'orders'", "NULL").await;
            let (_, calls) = self.run(None).await;
            assert_eq!(self.left("orders").await, 0, "in minute {minute}");
            let most = if minute == 1 { 10 } else { 10 / ATTEMPTS_OF_A_CALL };
            assert!(calls <= most, "{calls} calls in minute {minute}");
            self.db.time_passes(60).await;
        }
        assert_eq!(self.left("dead").await, 200);
    }

    /// Asserts that everything is sent within three minutes after the outage.
    async fn recovers(&self) {
        for _ in 0..3 {
            self.run(None).await;
            self.db.time_passes(60).await;
        }
        assert_eq!((self.left("dead").await, self.left("orders").await), (0, 0));
        assert_eq!(self.failing.accepted().len(), 200);
        let n_healthy = "SELECT count(*) FROM outbox.message WHERE destination = 'orders'";
        let n_healthy: i64 = self.db.value(n_healthy).await;
        assert_eq!(self.healthy.accepted().len(), usize::try_from(n_healthy).unwrap());
    }

    async fn an_hour_of(&self, answer: Answer) {
        self.failing.answer_always(move |_| answer.clone());
        self.minutes_pass(60).await;
        self.failing.answer_always(|_| Answer::Accept);
        self.recovers().await;
    }
}

#[tokio::test]
async fn an_hour_of_connection_errors_only_delays_that_destination() {
    let stage = Stage::new(RunPolicy::default()).await;
    stage.failing.down().await;
    stage.minutes_pass(60).await;
    stage.failing.up();
    stage.recovers().await;
}

#[tokio::test]
async fn an_hour_without_permission_only_delays_that_destination() {
    let stage = Stage::new(RunPolicy::default()).await;
    stage.an_hour_of(Answer::error(403, "AccessDenied", "not authorised")).await;
}

#[tokio::test]
async fn an_hour_of_throttling_only_delays_that_destination() {
    let stage = Stage::new(RunPolicy::default()).await;
    stage.an_hour_of(Answer::error(403, "RequestThrottled", "too fast")).await;
}

/// The SDK doesn't repeat these requests, so a trial may make as many as it does after an error.
#[tokio::test]
async fn an_hour_of_failed_entries_only_delays_that_destination() {
    let stage = Stage::new(RunPolicy::default()).await;
    stage.failing.answer_always(|request| Answer::fail(request.ids(), "InternalError"));
    stage.minutes_pass(60).await;
    let open = "SELECT name FROM outbox.destination WHERE breaker_opened_at IS NOT NULL";
    assert_eq!(stage.db.value::<String>(open).await, "dead");
    stage.failing.answer_always(|_| Answer::Accept);
    stage.recovers().await;
}

/// A load balancer without a backend responds like this.
#[tokio::test]
async fn an_hour_of_html_error_pages_only_delays_that_destination() {
    let stage = Stage::new(RunPolicy::default()).await;
    stage.an_hour_of(Answer::raw(500, "<html>sorry</html>")).await;
}

/// Messages for the healthy destination are committed while the requests hang. The same run must
/// send them.
#[tokio::test]
async fn hanging_requests_only_delay_their_own_destination() {
    // Requests time out after 5.5 s, which leaves 1.5 s for their mark.
    let (time, margin) = (Duration::from_millis(7_500), Duration::from_secs(4));
    let stage = Stage::new(RunPolicy { deadline_margin: margin, ..RunPolicy::default() }).await;
    stage.failing.answer_always(|_| Answer::Hang);
    for minute in 1..=3 {
        let n_before = stage.failing.calls();
        let run = async {
            let (_, calls) = stage.run(Some(Instant::now() + time)).await;
            (calls, Instant::now())
        };
        let meanwhile = async {
            stage.failing.calls_reached(n_before + 1).await;
            stage.db.insert(3, "'orders'", "NULL").await;
            let delivered = async || (stage.left("orders").await == 0).then_some(Instant::now());
            eventually("the healthy destination's messages", delivered).await
        };
        let ((calls, ended_at), delivered_at) = tokio::join!(run, meanwhile);
        assert!(
            delivered_at + Duration::from_secs(1) < ended_at,
            "the messages waited for the hanging requests"
        );
        assert!(calls <= 3, "{calls} calls in minute {minute}");
        stage.db.time_passes(60).await;
    }
    assert_eq!(stage.left("dead").await, 200);
    stage.failing.answer_always(|_| Answer::Accept);
    stage.recovers().await;
}
