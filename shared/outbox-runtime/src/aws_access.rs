//! Checks at the start that this program can sign requests to AWS. Otherwise a relay would blame
//! each destination in turn.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aws_config::SdkConfig;
use aws_types::service_config::ServiceConfigKey;
use outbox::{Destinations, Failure as SendFailure};
use outbox_store::{PROBE_DESTINATION, Poller};
use url::Url;

use crate::advice::Failure;
use crate::connect::aws::{self, aws_config};

/// Loads the region, endpoints and credentials, and checks that they exist. `in_need` names what
/// needs a region, if anything does.
pub async fn sign_in(in_need: Option<&str>) -> Result<SdkConfig, Failure> {
    let aws = aws_config().await;
    check_region(&aws, in_need)?;
    aws::sign_in(&aws).await.map_err(Failure::usage)?;
    Ok(aws)
}

/// Fails if `in_need` names something that needs a region, and none is set.
pub fn check_region(aws: &SdkConfig, in_need: Option<&str>) -> Result<(), Failure> {
    if let (Some(in_need), None) = (in_need, aws.region()) {
        let profile = std::env::var("AWS_PROFILE").unwrap_or_default();
        let hint = match &*profile {
            "" => String::new(),
            profile => format!(" (the profile {profile:?} has none, or does not exist)"),
        };
        let problem =
            format!("no AWS region is set, and {in_need} needs one; set AWS_REGION{hint}");
        return Err(Failure::usage(problem));
    }
    Ok(())
}

/// Like [`sign_in`], for these destinations.
pub async fn sign_in_for(destinations: &Destinations) -> Result<SdkConfig, Failure> {
    sign_in(needing_region(destinations).as_deref()).await
}

/// Names the first destination that needs `AWS_REGION`.
pub fn needing_region(destinations: &Destinations) -> Option<String> {
    let in_need =
        destinations.iter().find(|it| it.target.region().is_none() || it.claim_check.is_some());
    in_need.map(|destination| format!("destination {}", destination.name))
}

/// The digest that a relay with these settings records with its runs. Only stacks have the
/// destination of `outbox verify`, so that is left out.
pub fn settings_digest(destinations: &Destinations, aws: &SdkConfig) -> String {
    let region = aws.region().map(ToString::to_string);
    destinations.digest(PROBE_DESTINATION, region.as_deref(), &|service| endpoint(aws, service))
}

/// What the polls of a relay with this name and these settings say about it.
pub fn poller(
    name: Option<&str>,
    poll: Duration,
    destinations: &Destinations,
    aws: &SdkConfig,
) -> Arc<Poller> {
    let emulated = destinations
        .iter()
        .filter(|it| endpoint(aws, it.target.service()).is_some_and(|url| is_emulators(&url)))
        .map(|it| it.name.clone())
        .collect();
    Arc::new(Poller {
        name: name.map(str::to_owned),
        since: Some(SystemTime::now()),
        poll,
        emulated,
    })
}

/// Every way to AWS has TLS, such as a VPC endpoint or a private proxy. So has
/// `localhost.localstack.cloud`.
fn is_emulators(endpoint: &str) -> bool {
    Url::parse(endpoint).is_ok_and(|url| {
        url.scheme() == "http" || url.host_str().is_some_and(|host| host.contains("localhost"))
    })
}

/// A service's endpoint from the environment or the profile, found as the SDK finds it.
fn endpoint(aws: &SdkConfig, service: &str) -> Option<String> {
    let key = ServiceConfigKey::builder().service_id(service);
    let key = key.env("AWS_ENDPOINT_URL").profile("endpoint_url").build().ok()?;
    let its_own = aws.service_config().and_then(|config| config.load_config(key));
    its_own.or_else(|| aws.endpoint_url().map(str::to_owned))
}

/// Why a run could send nothing. If the profile has lost its credentials, this returns the advice
/// for that profile.
pub async fn own_fault(refusal: &SendFailure) -> Failure {
    let refused = || Failure::usage(format!("{} ({})", refusal.detail, refusal.code));
    let is_transient =
        ["credentials_failed", "credentials_timeout"].contains(&refusal.code.as_str());
    Failure { is_transient, ..sign_in(None).await.err().unwrap_or_else(refused) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_endpoint_without_tls_or_on_localhost_is_an_emulators() {
        for (endpoint, expected) in [
            ("http://127.0.0.1:4566", true),
            ("HTTP://localstack:4566/", true),
            ("https://localhost:4566", true),
            ("https://sqs.eu-west-1.LOCALHOST.localstack.cloud", true),
            ("https://vpce-1a2b-3c4d.sqs.eu-west-1.vpce.amazonaws.com", false),
            ("https://sqs-fips.us-east-1.amazonaws.com", false),
            ("https://sqs.eu-west-1.api.aws", false),
            ("https://proxy.internal/localhost", false),
        ] {
            assert_eq!(is_emulators(endpoint), expected, "{endpoint}");
        }
    }
}
