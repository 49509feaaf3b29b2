//! The S3 calls that this project needs, such as putting an object and checking a bucket's
//! lifecycle rules.
//!
//! The archive writes purged messages with it, and the publisher writes large bodies. Each decides
//! for itself what an error means.

mod existing;
mod lifecycle;
mod versions;

use std::time::Duration;

use aws_config::SdkConfig;
use aws_config::retry::RetryConfig;
use aws_config::timeout::TimeoutConfig;
use aws_sdk_s3::Client;
use aws_sdk_s3::config::Config;
use aws_sdk_s3::operation::get_bucket_lifecycle_configuration::GetBucketLifecycleConfigurationError;
use aws_sdk_s3::operation::head_bucket::HeadBucketError;
use aws_sdk_s3::operation::put_object::PutObjectError;
use aws_sdk_s3::primitives::{ByteStream, SdkBody};
use aws_smithy_runtime_api::client::orchestrator::HttpResponse;
use aws_smithy_runtime_api::http::StatusCode;
use aws_types::service_config::ServiceConfigKey;

pub use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
pub use bytes::Bytes;
pub use existing::Fetched;
pub use lifecycle::{Kept, Lifecycle};
pub use versions::{History, Version, VersionListing, WantedKeys};

/// An upload failed, or its result is unknown.
pub type PutError = SdkError<PutObjectError, HttpResponse>;

/// The check that a bucket exists has failed.
pub type HeadError = SdkError<HeadBucketError, HttpResponse>;

/// A bucket's lifecycle rules could not be read.
pub type LifecycleError = SdkError<GetBucketLifecycleConfigurationError, HttpResponse>;

/// The SDK's attempts for one call, here and in the publisher. They cover a lost connection or a
/// short 5xx. Longer failures go to the caller's backoff, which costs no function time.
pub const MAX_ATTEMPTS: u32 = 3;

/// Connecting takes milliseconds within a region. Seconds mean that no packet comes back, as in a
/// VPC without a route to the service.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Time for one attempt: 16 MiB at 1 MiB a second, some ten times slower than the slowest function.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(16);

/// Objects in S3. It is cheap to clone. Build it once, because it keeps its connections.
#[derive(Clone, Debug)]
pub struct Objects {
    client: Client,
}

/// An object to put.
#[derive(Debug)]
pub struct Object<'a> {
    /// The bucket's name.
    pub bucket: &'a str,
    /// The object's key.
    pub key: &'a str,
    /// Its media type.
    pub content_type: &'a str,
    /// What is in it.
    pub body: Bytes,
}

impl Objects {
    /// With the configuration's region, endpoint and credentials. Touches no network.
    #[must_use]
    pub fn new(config: &SdkConfig) -> Self {
        let timeouts = TimeoutConfig::builder()
            .connect_timeout(CONNECT_TIMEOUT)
            .operation_attempt_timeout(ATTEMPT_TIMEOUT)
            .build();
        let config = aws_sdk_s3::config::Builder::from(config)
            .force_path_style(has_own_endpoint(config))
            .retry_config(RetryConfig::standard().with_max_attempts(MAX_ATTEMPTS))
            .timeout_config(timeouts)
            .build();
        Self { client: Client::from_conf(config) }
    }

    /// Writes an object within that time, and replaces any with the same key. When it returns `Ok`,
    /// S3 has stored all of it.
    ///
    /// # Errors
    /// If the response was lost, the object may still exist.
    ///
    /// # Cancellation
    /// A dropped future leaves the object written as a whole, or not at all: S3 shows no half
    /// object.
    pub async fn put(&self, object: Object<'_>, time: Duration) -> Result<(), PutError> {
        let put = self.client.put_object().bucket(object.bucket).key(object.key);
        let put = put.content_type(object.content_type).body(ByteStream::from(object.body));
        let put = put.customize().config_override(within(time)).send().await?;
        // A 200 without an ETag comes from something else, such as a proxy, which has stored
        // nothing.
        if put.e_tag().is_none() {
            let answer =
                HttpResponse::new(StatusCode::try_from(200).expect("a status"), SdkBody::empty());
            return Err(SdkError::response_error(
                "the response has no ETag, so it is not from S3; check the endpoint and any proxy",
                answer,
            ));
        }
        Ok(())
    }

    /// Checks that a bucket exists and may be listed. That proves no permission to write.
    ///
    /// # Errors
    /// [`HeadError`]; S3 gives it no code but the status.
    pub async fn head_bucket(&self, bucket: &str, time: Duration) -> Result<(), HeadError> {
        let head = self.client.head_bucket().bucket(bucket).customize();
        head.config_override(within(time)).send().await.map(drop)
    }

    /// False only if S3 confirms that the bucket has never had versioning.
    async fn may_keep_versions(&self, bucket: &str, time: Duration) -> bool {
        let get = self.client.get_bucket_versioning().bucket(bucket).customize();
        !get.config_override(within(time)).send().await.is_ok_and(|it| it.status.is_none())
    }
}

/// An error of any AWS SDK and its causes in one line, safe to log.
///
/// The text ends where the SDK starts to quote a request with its body, an endpoint with its
/// password, or the output of a `credential_process`.
pub fn error_text(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |&error| error.source());
    let mut text = causes.map(ToString::to_string).collect::<Vec<_>>().join(": ");
    for last in ["failed to apply endpoint", "Custom endpoint", "SdkBody", "external process"] {
        if let Some(at) = text.find(last) {
            text.truncate(at + last.len());
        }
    }
    text
}

/// All attempts of a call within that time.
fn within(time: Duration) -> aws_sdk_s3::config::Builder {
    Config::builder().timeout_config(TimeoutConfig::builder().operation_timeout(time).build())
}

/// Whether requests go to an endpoint other than AWS, which needs the bucket in the path:
/// `http://localhost/bucket/key`. The SDK doesn't expose the endpoint that it chose, so this reads
/// the same settings.
fn has_own_endpoint(config: &SdkConfig) -> bool {
    let key = ServiceConfigKey::builder()
        .service_id("S3")
        .env("AWS_ENDPOINT_URL")
        .profile("endpoint_url")
        .build()
        .expect("all three parts are given");
    let of_service = || config.service_config().and_then(|service| service.load_config(key));
    let endpoint = of_service().or_else(|| config.endpoint_url().map(str::to_owned));
    endpoint.is_some_and(|url| !url.contains("amazonaws.com"))
}

#[cfg(test)]
mod tests {
    use aws_config::Region;

    use super::*;

    #[test]
    fn only_an_endpoint_outside_aws_needs_path_style_addressing() {
        let config = || SdkConfig::builder().region(Region::from_static("eu-west-1"));
        assert!(!has_own_endpoint(&config().build()));
        for (url, is_own) in [
            ("http://localstack:4566", true),
            ("https://minio.example.com", true),
            ("https://s3.eu-west-1.amazonaws.com", false),
            ("https://bucket.vpce-1a2b.s3.eu-west-1.vpce.amazonaws.com", false),
        ] {
            assert_eq!(has_own_endpoint(&config().endpoint_url(url).build()), is_own, "{url}");
        }
    }
}
