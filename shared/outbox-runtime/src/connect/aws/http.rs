//! The SDK's own HTTP client, replaced when its connections may have died in a freeze.
//!
//! A frozen function doesn't learn that the other side has dropped its connections. Each of the
//! SDK's retries would take another dead one, until a healthy queue seems to be down. So an
//! invocation inherits a pool of connections only if it is younger than [`MAX_INHERITED_AGE`], and
//! gives it up at the first request that gets no response.
//!
//! A pool that has been through no freeze is left to the SDK. That covers the service, and all of a
//! lingering run.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use aws_config::BehaviorVersion;
use aws_smithy_runtime::client::defaults::default_http_client_plugin_v2;
use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::http::{
    HttpClient, HttpConnector, HttpConnectorFuture, HttpConnectorSettings, SharedHttpClient,
    SharedHttpConnector,
};
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
use aws_smithy_runtime_api::client::runtime_components::{
    RuntimeComponents, RuntimeComponentsBuilder,
};
use aws_smithy_runtime_api::client::runtime_plugin::RuntimePlugin;
use aws_smithy_types::config_bag::ConfigBag;
use tokio_util::sync::CancellationToken;

use crate::invocation;

/// Below the usual idle timeouts, and long enough for frequent wakes to share a TLS handshake.
///
/// It counts from the pool's first request, not its last. Small runs keep one connection in use
/// while the others go stale.
pub(super) const MAX_INHERITED_AGE: Duration = Duration::from_secs(3);

/// The HTTP client of every AWS client.
#[derive(Debug)]
pub(super) struct FreezeSafeClient {
    max_inherited_age: Duration,
    pool: Mutex<Option<Pool>>,
}

impl FreezeSafeClient {
    pub(super) fn new(max_inherited_age: Duration) -> Self {
        Self { max_inherited_age, pool: Mutex::default() }
    }
}

impl HttpClient for FreezeSafeClient {
    /// The SDK calls this for each attempt.
    fn http_connector(
        &self,
        settings: &HttpConnectorSettings,
        components: &RuntimeComponents,
    ) -> SharedHttpConnector {
        let now = Moment::now();
        let mut pool = self.pool.lock().unwrap_or_else(PoisonError::into_inner);
        pool.take_if(|it| it.is_stale(now));
        let pool = pool.get_or_insert_with(|| Pool::new(now, self.max_inherited_age));
        pool.last_invocation = now.invocation;
        let connector = pool.client.http_connector(settings, components);
        SharedHttpConnector::new(Watched { connector, failed: pool.failed.clone() })
    }

    /// The SDK's client loads the system's certificates here, before the first event. It keeps them
    /// for the whole process, so once is enough.
    fn validate_base_client_config(
        &self,
        components: &RuntimeComponentsBuilder,
        config: &ConfigBag,
    ) -> Result<(), BoxError> {
        static IS_DONE: AtomicBool = AtomicBool::new(false);
        if IS_DONE.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        sdk_client().validate_base_client_config(components, config)
    }
}

/// What the SDK would use by itself, with its TLS and proxy settings.
fn sdk_client() -> SharedHttpClient {
    let empty = RuntimeComponentsBuilder::new("outbox");
    default_http_client_plugin_v2(BehaviorVersion::latest())
        .and_then(|plugin| plugin.runtime_components(&empty).http_client())
        .expect("the feature default-https-client is on")
}

/// It has both clocks, because either may stand still in a freeze.
#[derive(Clone, Copy, Debug)]
struct Moment {
    invocation: u64,
    monotonic: Instant,
    wall: SystemTime,
}

impl Moment {
    fn now() -> Self {
        Self { invocation: invocation::count(), monotonic: Instant::now(), wall: SystemTime::now() }
    }

    fn since(self, earlier: Self) -> Duration {
        // If the clock was set back, any time may have passed.
        let wall = self.wall.duration_since(earlier.wall).unwrap_or(Duration::MAX);
        wall.max(self.monotonic - earlier.monotonic)
    }
}

/// A client with its open connections. Requests in flight still finish after it is dropped.
#[derive(Debug)]
struct Pool {
    client: SharedHttpClient,
    opened: Moment,
    max_inherited_age: Duration,
    last_invocation: u64,
    /// Cancelled once a request has got no response.
    failed: CancellationToken,
}

impl Pool {
    fn new(now: Moment, max_inherited_age: Duration) -> Self {
        let (client, failed) = (sdk_client(), CancellationToken::new());
        Self { client, opened: now, max_inherited_age, last_invocation: now.invocation, failed }
    }

    fn is_stale(&self, now: Moment) -> bool {
        let has_just_thawed = now.invocation != self.last_invocation;
        let is_inherited = now.invocation != self.opened.invocation;
        (has_just_thawed && now.since(self.opened) >= self.max_inherited_age)
            || (is_inherited && self.failed.is_cancelled())
    }
}

/// Reports a request without a response to its pool.
#[derive(Debug)]
struct Watched {
    connector: SharedHttpConnector,
    failed: CancellationToken,
}

impl HttpConnector for Watched {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        // A guard, because a timeout drops this future instead of failing it.
        let guard = self.failed.clone().drop_guard();
        let response = self.connector.call(request);
        HttpConnectorFuture::new(async move {
            let response = response.await?;
            guard.disarm();
            Ok(response)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    /// A new pool, and the start of the next invocation, with no time in between.
    fn thawed() -> (Pool, Moment) {
        let now = Moment::now();
        (Pool::new(now, MAX_INHERITED_AGE), Moment { invocation: now.invocation + 1, ..now })
    }

    #[test]
    fn after_a_freeze_a_pool_is_replaced_if_either_clock_shows_that_it_is_old() {
        let (pool, now) = thawed();
        assert!(!pool.is_stale(now));
        assert!(pool.is_stale(Moment { wall: now.wall + MAX_INHERITED_AGE, ..now }));
        assert!(pool.is_stale(Moment { monotonic: now.monotonic + MAX_INHERITED_AGE, ..now }));
        assert!(pool.is_stale(Moment { wall: now.wall - HOUR, ..now }));
    }

    #[test]
    fn an_inherited_pool_lasts_for_the_run_unless_a_request_fails() {
        let (mut pool, now) = thawed();
        pool.last_invocation = now.invocation;
        assert!(!pool.is_stale(Moment { wall: now.wall + HOUR, ..now }));
        pool.failed.cancel();
        assert!(pool.is_stale(now));
    }

    #[test]
    fn a_pool_that_was_never_frozen_is_kept_after_a_failed_request() {
        let now = Moment::now();
        let pool = Pool::new(now, MAX_INHERITED_AGE);
        pool.failed.cancel();
        assert!(!pool.is_stale(Moment { wall: now.wall + HOUR, ..now }));
    }
}
