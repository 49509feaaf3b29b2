//! The relay from end to end, as the function has it.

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
use super::{Args, Figures, Watch};

/// Messages before those that count.
const WARM_UP: u64 = 5_000;

pub(super) async fn run(args: &Args) -> anyhow::Result<Figures> {
    let claims = Claims::default();
    tracing_subscriber::registry().with(claims.clone()).init();
    let enough = Arc::new(Enough::default());
    let relay = relay(args, Arc::clone(&enough))?;
    let relay_messages = async |n_messages| {
        let report = relay.run(None, &enough.after(n_messages)).await?;
        anyhow::ensure!(report.dispatched >= n_messages, "there are too few messages: {report:?}");
        anyhow::Ok(report.dispatched)
    };

    relay_messages(WARM_UP.min(args.messages)).await?;
    claims.take();
    let watch = Watch::start(args).await?;
    let n_messages = relay_messages(args.messages).await?;
    watch.stop(n_messages, &claims.take()).await
}

pub(super) async fn drain(args: &Args) -> anyhow::Result<Figures> {
    let relay = relay(args, Arc::new(Enough::default()))?;
    let watch = Watch::without_database();
    let report = relay.run(None, &CancellationToken::new()).await?;
    watch.stop(report.dispatched, &[]).await
}

/// As the function builds it.
fn relay(args: &Args, enough: Arc<Enough>) -> anyhow::Result<Relay<Counted>> {
    let settings = super::settings(args)?;
    let store = super::store(&settings)?;
    let outbox_runtime::settings::RelaySettings { destinations, policy, .. } = settings.relay;
    let publisher = Counted { publisher: AwsPublisher::new(&super::aws(&args.queue)), enough };
    let claimed_by = outbox_runtime::claimed_by(Program::Relay);
    Ok(Relay::new(store, publisher, destinations, policy, claimed_by))
}

/// The function's publisher, which also counts the accepted messages.
struct Counted {
    publisher: AwsPublisher,
    enough: Arc<Enough>,
}

impl Publish for Counted {
    async fn publish(&self, destination: &Destination, request: &[Entry]) -> Vec<Outcome> {
        let outcomes = self.publisher.publish(destination, request).await;
        let is_accepted = |outcome: &&Outcome| matches!(outcome, Outcome::Accepted { .. });
        self.enough.accepted(outcomes.iter().filter(is_accepted).count() as u64);
        outcomes
    }

    async fn store(&self, claim_check: &ClaimCheck, body: StoredBody) -> Result<(), Failure> {
        self.publisher.store(claim_check, body).await
    }
}

/// Ends a run when enough messages were accepted; those on their way beside them are marked, too.
#[derive(Default)]
struct Enough {
    left: AtomicU64,
    stop: Mutex<CancellationToken>,
}

impl Enough {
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
