//! Fan-out: a run that finds much to do has further copies of this function help it.
//!
//! Helpers are invoked once, at the start of a run and beside it, asynchronously: nothing waits for what they do. What keeps
//! it from running away: a helper's event says that it is one, and a helper invokes nobody; a run invokes no more than the
//! settings allow; and the event is not retried. A helper too many does no harm, for it finds nothing to claim.

use std::time::{Duration, Instant};

use aws_config::SdkConfig;
use aws_sdk_lambda::Client;
use aws_sdk_lambda::config::retry::RetryConfig;
use aws_sdk_lambda::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_lambda::primitives::Blob;
use aws_sdk_lambda::types::InvocationType;
use outbox_runtime::settings;
use outbox_store::Store;
use serde_json::json;
use tokio_util::sync::CancellationToken;

/// A run does without helpers sooner than it waits for them.
const PATIENCE: Duration = Duration::from_secs(5);

/// And for a part of its time, at most.
const SHARE: u32 = 4;

/// Whom to ask for help, and when.
pub(crate) struct FanOut {
    client: Client,
    /// This very function, in this version.
    function: String,
    settings: settings::FanOut,
    /// The destinations whose messages count.
    destinations: Vec<String>,
}

impl FanOut {
    /// `None` outside Lambda, where there is nobody to invoke.
    pub(crate) fn new(
        aws: &SdkConfig,
        settings: settings::FanOut,
        destinations: Vec<String>,
    ) -> Option<Self> {
        let function = std::env::var("AWS_LAMBDA_FUNCTION_NAME").ok()?;
        let version = std::env::var("AWS_LAMBDA_FUNCTION_VERSION").unwrap_or_default();
        let function = match &*version {
            "" | "$LATEST" => function,
            version => format!("{function}:{version}"),
        };
        // The next run asks again.
        let config =
            aws_sdk_lambda::config::Builder::from(aws).retry_config(RetryConfig::disabled());
        let client = Client::from_conf(config.build());
        Some(Self { client, function, settings, destinations })
    }

    /// How many helpers there is work for, before the run takes its part of it; 0 where that can't be told in time.
    pub(crate) async fn wanted(&self, store: &Store, deadline: Instant) -> u32 {
        let settings::FanOut { threshold, max_helpers } = self.settings;
        let most = i64::from(threshold) * (i64::from(max_helpers) + 1);
        let counted = store.claimable(&self.destinations, most, i64::from(threshold));
        let code = match tokio::time::timeout(patience(deadline), counted).await {
            Ok(Ok(n_due)) => return helpers_for(n_due, self.settings),
            Ok(Err(error)) => error.code().to_owned(),
            Err(_) => "timeout".to_owned(),
        };
        tracing::warn!(
            error.r#type = code,
            "could not count the due messages, so no helpers were invoked"
        );
        0
    }

    /// Invokes so many, or fewer if the run is to stop. A failure is logged, and the run does the work alone.
    pub(crate) async fn invoke_helpers(
        &self,
        helpers: u32,
        deadline: Instant,
        stop: &CancellationToken,
    ) {
        if helpers == 0 {
            return;
        }
        let all = async {
            for _ in 0..helpers {
                self.invoke().await?;
            }
            Ok(())
        };
        let invoked = stop.run_until_cancelled(tokio::time::timeout(patience(deadline), all)).await;
        match invoked.map(|in_time| in_time.unwrap_or_else(|_| Err("timeout".to_owned()))) {
            None => {}
            Some(Ok(())) => tracing::info!(helpers, "helpers invoked"),
            Some(Err(code)) => {
                tracing::warn!(error.r#type = code, helpers, "could not invoke all helpers");
            }
        }
    }

    /// # Errors
    /// Lambda's code, or `connection`.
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

/// How long to count, or to invoke: a run with little time needs it for its messages.
fn patience(deadline: Instant) -> Duration {
    PATIENCE.min(deadline.saturating_duration_since(Instant::now()) / SHARE)
}

/// One for each further threshold of messages, also if that is not full.
fn helpers_for(n_due: u64, settings: settings::FanOut) -> u32 {
    let further = n_due.saturating_sub(1) / u64::from(settings.threshold.max(1));
    u32::try_from(further).unwrap_or(u32::MAX).min(settings.max_helpers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_helper_comes_for_each_further_threshold_and_never_more_than_allowed() {
        let settings = settings::FanOut { threshold: 1_000, max_helpers: 3 };
        let helpers = [0, 1_000, 1_001, 2_000, 2_001, 3_500, 9_000, u64::MAX]
            .map(|n| helpers_for(n, settings));
        assert_eq!(helpers, [0, 0, 1, 1, 2, 3, 3, 3]);
    }
}
