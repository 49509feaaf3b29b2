//! Region, endpoints and credentials, from the standard AWS variables and profiles.

mod http;
mod profile;

use std::time::Duration;

use aws_config::environment::EnvironmentVariableRegionProvider;
use aws_config::meta::region::ProvideRegion;
use aws_config::profile::ProfileFileRegionProvider;
use aws_config::{AppName, BehaviorVersion, Region, SdkConfig};
use aws_credential_types::provider::ProvideCredentials;

use crate::settings::unwrapped;

pub(crate) use profile::advice;

/// The configuration for the AWS SDKs. It makes no request, and credentials are fetched on first
/// use.
///
/// The region comes only from the environment or the profile. The SDK would also query a virtual
/// machine's metadata service, which takes seconds where there is none.
pub async fn aws_config() -> SdkConfig {
    let region = match region(EnvironmentVariableRegionProvider::new()).await {
        None => region(ProfileFileRegionProvider::new()).await,
        region => region,
    };
    load(region).await
}

/// Like [`aws_config()`], in that region.
pub async fn aws_config_in(region: &str) -> SdkConfig {
    load(Some(Region::new(region.to_owned()))).await
}

/// For a client that has no time to retry after a dead connection: each invocation opens its own.
pub fn with_fresh_connections(config: &SdkConfig) -> SdkConfig {
    config.to_builder().http_client(http::FreezeSafeClient::new(Duration::ZERO)).build()
}

async fn load(region: Option<Region>) -> SdkConfig {
    aws_config::defaults(BehaviorVersion::latest())
        .region(region)
        .http_client(http::FreezeSafeClient::new(http::MAX_INHERITED_AGE))
        .app_name(AppName::new("outbox-relay").expect("letters and a hyphen are allowed"))
        .load()
        .await
}

/// The region, if it is set to something.
async fn region(from: impl ProvideRegion) -> Option<Region> {
    let region = from.region().await?;
    let name = unwrapped(region.as_ref());
    (!name.is_empty()).then(|| Region::new(name.to_owned()))
}

/// Fetches credentials once, so that a program which has none ends before its work.
///
/// # Errors
/// One sentence that says how to fix it, without any secret.
pub async fn sign_in(config: &SdkConfig) -> Result<(), String> {
    // The settings don't check these for commands that only sometimes call AWS, such as
    // `outbox purge`.
    let vars = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    if let Some(problem) = crate::settings::aws::problems(&vars.collect()).pop() {
        return Err(problem);
    }

    let Some(provider) = config.credentials_provider() else {
        return Err(advice().await);
    };
    let Ok(credentials) = provider.provide_credentials().await else {
        return Err(advice().await);
    };

    // Characters that a tool has left in the value, or that would end the key in a signature.
    let is_stray = |c: char| c.is_whitespace() || c.is_control() || "\"'/,=".contains(c);
    if credentials.access_key_id().contains(is_stray) {
        return Err(
            "the AWS access key contains a quote, a space or another stray character; check \
             AWS_ACCESS_KEY_ID or the profile"
                .to_owned(),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// The paused clock moves only while a request waits for its time limit or for a retry.
    #[tokio::test(start_paused = true)]
    async fn the_configuration_loads_without_waiting_and_sets_the_app_name() {
        let started = Instant::now();
        let config = aws_config().await;
        assert!(started.elapsed().is_zero(), "loading must make no request");
        assert_eq!(config.app_name().map(ToString::to_string).as_deref(), Some("outbox-relay"));
    }
}
