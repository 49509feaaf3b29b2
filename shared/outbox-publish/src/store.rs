//! Uploads a large body to S3, before the message that points to it is sent.
//!
//! An error of S3 is never the message's fault, so the message waits and gets its attempt back.
//! S3's codes get the prefix `S3.`, so that nobody mistakes a bucket's error for a queue's.

use std::time::Duration;

use outbox::{ClaimCheck, Failure, FailureClass, Scope, StoredBody};
use outbox_s3::{Bytes, Lifecycle, Object, Objects};

use crate::echo::without_body;
use crate::request_error::RequestError;

/// The time for all attempts of one upload. It allows a second attempt after one that hangs, and is
/// well within a lease.
const PUT_TIMEOUT: Duration = Duration::from_secs(25);

/// The time for a request about a bucket.
const ASK_TIMEOUT: Duration = Duration::from_secs(10);

/// Puts a body where its message will point to.
pub(crate) async fn put(
    objects: &Objects,
    claim_check: &ClaimCheck,
    body: StoredBody,
) -> Result<(), Failure> {
    let StoredBody { key, content_type, body } = body;
    let bucket = claim_check.location.bucket();
    let body = Bytes::from(body);
    let object = Object { bucket, key: &key, content_type: &content_type, body: body.clone() };
    let put = objects.put(object, PUT_TIMEOUT).await;
    put.map_err(|error| {
        let said = without_body(RequestError::from(error).into_failure(), &body);
        failure(&said, bucket)
    })
}

/// Checks that the bucket exists.
pub(crate) async fn head(objects: &Objects, claim_check: &ClaimCheck) -> Result<(), Failure> {
    let bucket = claim_check.location.bucket();
    let head = objects.head_bucket(bucket, ASK_TIMEOUT).await;
    head.map_err(|error| failure(&RequestError::from(error).into_failure(), bucket))
}

/// Reads what the bucket's lifecycle rules do to the bodies.
pub(crate) async fn lifecycle(
    objects: &Objects,
    claim_check: &ClaimCheck,
) -> Result<Lifecycle, Failure> {
    let bucket = claim_check.location.bucket();
    let read = objects
        .lifecycle(bucket, &claim_check.location.key(""), claim_check.above, ASK_TIMEOUT)
        .await;
    read.map_err(|error| failure(&RequestError::from(error).into_failure(), bucket))
}

/// The message itself was not sent, so the failure is never unknown or permanent.
fn failure(failure: &Failure, bucket: &str) -> Failure {
    let class = match failure.class {
        // Our own codes are in lower case, and mean that the relay couldn't sign at all. If only S3
        // refused the credentials, SQS may still accept them.
        _ if failure.is_relay_fault() && failure.code.starts_with(char::is_lowercase) => {
            return failure.clone();
        }
        FailureClass::Throttled => FailureClass::Throttled,
        _ => FailureClass::DestinationFault,
    };
    let code = format!("S3.{}", failure.code);
    let detail = format!("bucket {bucket}: {}", failure.detail);
    Failure { class, scope: Scope::Request, code, detail }
}
