//! A run with a large backlog starts extra relays, by invoking this function again. The settings
//! and the event call them *helpers*.
//!
//! They are invoked asynchronously, once, at the start of a run. Their number stays bounded: an
//! extra relay starts no others, a run starts no more than the settings allow, and Lambda does not
//! retry the event. One that isn't needed finds nothing to claim.

use std::time::{Duration, Instant};

use aws_sdk_lambda::Client;
use aws_sdk_lambda::config::retry::RetryConfig;
use aws_sdk_lambda::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_lambda::primitives::Blob;
use aws_sdk_lambda::types::InvocationType;
use outbox_runtime::SdkConfig;
use outbox_runtime::settings::FanOut;
use outbox_store::Store;
use serde_json::json;
use tokio_util::sync::CancellationToken;

/// The longest that counting the backlog, or starting the relays, may take.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// Neither takes more than one part in this many of the run's time.
const TIME_DIVISOR: u32 = 4;

pub(crate) struct ExtraRelays {
    client: Client,
    /// The name and version of this function.
    function: String,
    settings: FanOut,
}

impl ExtraRelays {
    /// `None` outside Lambda, where there is no function to invoke.
    pub(crate) fn new(aws: &SdkConfig, settings: FanOut) -> Option<Self> {
        let function = std::env::var("AWS_LAMBDA_FUNCTION_NAME").ok()?;
        let version = std::env::var("AWS_LAMBDA_FUNCTION_VERSION").unwrap_or_default();
        let function = match &*version {
            "" | "$LATEST" => function,
            version => format!("{function}:{version}"),
        };
        // No retries: the next run tries again.
        let config =
            aws_sdk_lambda::config::Builder::from(&outbox_runtime::with_fresh_connections(aws))
                .retry_config(RetryConfig::disabled());
        let client = Client::from_conf(config.build());
        Some(Self { client, function, settings })
    }

    /// How many relays the backlog needs. Returns 0 if it can't be counted in time.
    pub(crate) async fn count_needed(
        &self,
        store: &Store,
        destinations: &[String],
        deadline: Instant,
    ) -> u32 {
        let FanOut { threshold, max_helpers } = self.settings;
        let max_counted = i64::from(threshold) * (i64::from(max_helpers) + 1);
        let counted = store.claimable(destinations, max_counted, i64::from(threshold));
        let code = match tokio::time::timeout(time_limit(deadline), counted).await {
            Ok(Ok(n_due)) => return n_needed(n_due, self.settings),
            Ok(Err(error)) => error.code().to_owned(),
            Err(_) => "timeout".to_owned(),
        };
        tracing::warn!(
            error.r#type = code,
            "could not count the due messages, so no extra relays were started"
        );
        0
    }

    /// Starts that many, unless the run is stopped first. A failure is logged, and the run does the
    /// work alone.
    pub(crate) async fn start(&self, n_relays: u32, deadline: Instant, stop: &CancellationToken) {
        if n_relays == 0 {
            return;
        }
        let all = async {
            for _ in 0..n_relays {
                self.invoke().await?;
            }
            Ok(())
        };
        let invoked =
            stop.run_until_cancelled(tokio::time::timeout(time_limit(deadline), all)).await;
        match invoked.map(|in_time| in_time.unwrap_or_else(|_| Err("timeout".to_owned()))) {
            None => {}
            Some(Ok(())) => tracing::info!(helpers = n_relays, "extra relays started"),
            Some(Err(code)) => {
                tracing::warn!(
                    error.r#type = code,
                    helpers = n_relays,
                    "could not start all extra relays"
                );
            }
        }
    }

    /// Fails with Lambda's code, or with `connection`.
    async fn invoke(&self) -> Result<(), String> {
        let event = json!({ "outbox": { "helper": true } });
        let request = self.client.invoke().function_name(&self.function);
        let request = request.invocation_type(InvocationType::Event);
        let sent = request.payload(Blob::new(event.to_string())).send().await;
        let code = |error: SdkError<_, _>| match &error {
            SdkError::DispatchFailure(_) => "connection".to_owned(),
            other => other.code().unwrap_or("unknown").to_owned(),
        };
        sent.map(drop).map_err(code)
    }
}

/// The time for counting, or for invoking. A short run needs most of its time for messages.
fn time_limit(deadline: Instant) -> Duration {
    MAX_WAIT.min(deadline.saturating_duration_since(Instant::now()) / TIME_DIVISOR)
}

/// The run itself takes the first `threshold` messages. Each further `threshold`, or part of it,
/// gets an extra relay.
fn n_needed(n_due: u64, settings: FanOut) -> u32 {
    let further = n_due.saturating_sub(1) / u64::from(settings.threshold.max(1));
    u32::try_from(further).unwrap_or(u32::MAX).min(settings.max_helpers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_extra_relay_starts_per_multiple_of_the_backlog_threshold_up_to_the_limit() {
        let settings = FanOut { threshold: 1_000, max_helpers: 3 };
        let n_relays =
            [0, 1_000, 1_001, 2_000, 2_001, 3_500, 9_000, u64::MAX].map(|n| n_needed(n, settings));
        assert_eq!(n_relays, [0, 0, 1, 1, 2, 3, 3, 3]);
    }
}
