//! Sends a call to its queue's own region or VPC endpoint. The SDK would use its client's region,
//! whatever the queue's URL says.

use aws_sdk_sqs::Client;
use aws_sdk_sqs::config::endpoint::{Endpoint, EndpointFuture, Params, ResolveEndpoint};
use aws_sdk_sqs::config::{Builder, Config, Region};
use outbox::Target;

/// The override for one call, if the queue is not where the client points.
pub(crate) fn of(client: &Client, queue_url: &str, region: Option<&str>) -> Option<Builder> {
    let own = client.config().region().map(AsRef::as_ref);
    let region = region.filter(|&region| own != Some(region));
    let vpc_endpoint = vpc_endpoint(queue_url);
    if region.is_none() && vpc_endpoint.is_none() {
        return None;
    }
    let mut config = Config::builder();
    if let Some(region) = region {
        config = config.region(Region::new(region.to_owned()));
    }
    if let Some(url) = vpc_endpoint {
        config = config.endpoint_resolver(VpcEndpoint(url.to_owned()));
    }
    Some(config)
}

/// Whether the target's region and VPC endpoint, if it names any, are valid in a host name.
pub(crate) fn is_well_formed(target: &Target) -> bool {
    let host = match target {
        Target::Queue { url, .. } => vpc_endpoint(url).and_then(|url| url.strip_prefix("https://")),
        Target::Topic { .. } | Target::ClassicBus(_) | Target::CustomBus(_) => None,
    };
    host.into_iter().chain(target.region()).flat_map(|name| name.split('.')).all(|label| {
        (1..64).contains(&label.len())
            && label.trim_matches('-') == label
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    })
}

/// The VPC endpoint's own address, if the URL names one. That works even without private DNS.
fn vpc_endpoint(queue_url: &str) -> Option<&str> {
    let (address, _account) =
        queue_url.trim_end_matches('/').rsplit_once('/')?.0.rsplit_once('/')?;
    address.starts_with("https://vpce-").then_some(address)
}

/// Calls that address, unless the configuration names an endpoint, as for an emulator.
#[derive(Debug)]
struct VpcEndpoint(String);

impl ResolveEndpoint for VpcEndpoint {
    fn resolve_endpoint<'a>(&'a self, params: &'a Params) -> EndpointFuture<'a> {
        let url = params.endpoint().unwrap_or(&self.0).to_owned();
        EndpointFuture::ready(Ok(Endpoint::builder().url(url).build()))
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]
mod tests {
    use std::sync::{Arc, Mutex};

    use aws_config::{BehaviorVersion, SdkConfig};
    use aws_sdk_sqs::config::{Credentials, SharedCredentialsProvider};
    use aws_smithy_runtime_api::client::http::{
        HttpConnector, HttpConnectorFuture, SharedHttpConnector, http_client_fn,
    };
    use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
    use aws_smithy_runtime_api::client::result::ConnectorError;

    use super::*;
    use crate::AwsPublisher;

    /// Records each request's address and signing region, and sends nothing.
    #[derive(Clone, Debug, Default)]
    struct Recorder(Arc<Mutex<Vec<(String, String)>>>);

    impl HttpConnector for Recorder {
        fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
            // `AWS4-HMAC-SHA256 Credential=KEY/DATE/REGION/SERVICE/aws4_request, ...`
            let signature = request.headers().get("authorization").unwrap();
            let region = signature.split('/').nth(2).unwrap().to_owned();
            self.0.lock().unwrap().push((request.uri().to_owned(), region));
            HttpConnectorFuture::ready(Err(ConnectorError::user("recorded".into())))
        }
    }

    fn publisher(recorder: &Recorder, endpoint: Option<&str>) -> AwsPublisher {
        let connector = SharedHttpConnector::new(recorder.clone());
        let credentials = Credentials::new("test", "test", None, None, "test");
        let mut config = SdkConfig::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::from_static("eu-west-1"))
            .credentials_provider(SharedCredentialsProvider::new(credentials))
            .http_client(http_client_fn(move |_, _| connector.clone()));
        config.set_endpoint_url(endpoint.map(str::to_owned));
        AwsPublisher::new(&config.build())
    }

    #[tokio::test]
    async fn a_request_goes_to_the_address_and_region_that_its_target_names() {
        const VPC_ENDPOINT: &str = "https://vpce-0a1b-2c3d.sqs.ap-south-1.vpce.amazonaws.com";
        let vpc_queue = format!("{VPC_ENDPOINT}/1/q");
        for (target, address, region) in [
            (
                "https://sqs.eu-west-1.amazonaws.com/1/q",
                "https://sqs.eu-west-1.amazonaws.com",
                "eu-west-1",
            ),
            ("https://queue.amazonaws.com/1/q", "https://sqs.us-east-1.amazonaws.com", "us-east-1"),
            (&vpc_queue, VPC_ENDPOINT, "ap-south-1"),
            (
                "arn:aws-cn:sns:cn-north-1:1:t",
                "https://sns.cn-north-1.amazonaws.com.cn",
                "cn-north-1",
            ),
            (
                "arn:aws-eusc:sqs:eusc-de-east-1:1:q",
                "https://sqs.eusc-de-east-1.amazonaws.eu",
                "eusc-de-east-1",
            ),
            (
                "arn:aws-eusc:sns:eusc-de-east-1:1:t",
                "https://sns.eusc-de-east-1.amazonaws.eu",
                "eusc-de-east-1",
            ),
            (
                "arn:aws-iso-b:sqs:us-isob-east-1:1:q",
                "https://sqs.us-isob-east-1.sc2s.sgov.gov",
                "us-isob-east-1",
            ),
        ] {
            for (endpoint, address) in
                [(None, address), (Some("http://localhost:4566"), "http://localhost:4566")]
            {
                let recorder = Recorder::default();
                let target = Target::parse(target).unwrap();
                publisher(&recorder, endpoint).check_send_permission(&target).await.unwrap_err();
                let requests = recorder.0.lock().unwrap();
                assert_eq!(*requests, [(format!("{address}/"), region.to_owned())], "{target:?}");
            }
        }
    }
}
