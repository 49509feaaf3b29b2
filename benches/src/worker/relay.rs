//! The whole relay, set up as in the Lambda function.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use outbox::{ClaimCheck, Destination, Entry, Failure, Outcome, StoredBody};
use outbox_engine::Relay;
use outbox_publish::{AwsPublisher, Publish};
use outbox_runtime::Program;
use tokio_util::sync::CancellationToken;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use super::claims::Claims;
use super::{Args, Figures, Stopwatch};

/// Messages sent before the measurement starts.
const WARM_UP: u64 = 5_000;

pub(super) async fn run(args: &Args) -> anyhow::Result<Figures> {
    let claims = Claims::default();
    tracing_subscriber::registry().with(claims.clone()).init();
    let countdown = Arc::new(Countdown::default());
    let relay = relay(args, Arc::clone(&countdown))?;
    let relay_messages = async |n_messages| {
        let report = relay.run(None, &countdown.after(n_messages)).await?;
        anyhow::ensure!(report.dispatched >= n_messages, "there are too few messages: {report:?}");
        anyhow::Ok(report.dispatched)
    };

    relay_messages(WARM_UP.min(args.messages)).await?;
    claims.take();
    let watch = Stopwatch::start(args).await?;
    let n_messages = relay_messages(args.messages).await?;
    watch.stop(n_messages, &claims.take()).await
}

pub(super) async fn drain(args: &Args) -> anyhow::Result<Figures> {
    let relay = relay(args, Arc::new(Countdown::default()))?;
    let watch = Stopwatch::without_database();
    let report = relay.run(None, &CancellationToken::new()).await?;
    watch.stop(report.dispatched, &[]).await
}

fn relay(args: &Args, countdown: Arc<Countdown>) -> anyhow::Result<Relay<CountingPublisher>> {
    let settings = super::settings(args)?;
    let store = super::store(&settings)?;
    let outbox_runtime::settings::RelaySettings { destinations, policy, .. } = settings.relay;
    let publisher =
        CountingPublisher { publisher: AwsPublisher::new(&super::aws(&args.queue)), countdown };
    let claimed_by = outbox_runtime::claimed_by(Program::Relay);
    Ok(Relay::new(store, publisher, destinations, policy, claimed_by))
}

/// The function's publisher, which also counts the accepted messages.
struct CountingPublisher {
    publisher: AwsPublisher,
    countdown: Arc<Countdown>,
}

impl Publish for CountingPublisher {
    async fn publish(&self, destination: &Destination, request: &[Entry]) -> Vec<Outcome> {
        let outcomes = self.publisher.publish(destination, request).await;
        let is_accepted = |outcome: &&Outcome| matches!(outcome, Outcome::Accepted { .. });
        self.countdown.accepted(outcomes.iter().filter(is_accepted).count() as u64);
        outcomes
    }

    async fn store(&self, claim_check: &ClaimCheck, body: StoredBody) -> Result<(), Failure> {
        self.publisher.store(claim_check, body).await
    }
}

/// Stops a run once a number of messages were accepted. Those still in flight are marked too.
#[derive(Default)]
struct Countdown {
    left: AtomicU64,
    stop: Mutex<CancellationToken>,
}

impl Countdown {
    fn after(&self, n_messages: u64) -> CancellationToken {
        let stop = CancellationToken::new();
        self.left.store(n_messages, Ordering::Relaxed);
        self.stop.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&stop);
        stop
    }

    fn accepted(&self, n: u64) {
        let minus = |left: u64| Some(left.saturating_sub(n));
        let before = self.left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, minus);
        if before.is_ok_and(|left| left <= n) {
            self.stop.lock().unwrap_or_else(PoisonError::into_inner).cancel();
        }
    }
}
