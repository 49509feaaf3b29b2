//! A body to S3, before the message that points to it is sent.
//!
//! Whatever S3 says, the message is not at fault: it waits, with its attempt given back. The codes are S3's own behind `S3.`,
//! so that nobody takes a bucket that is shut for a queue that is.

use std::time::Duration;

use outbox::{ClaimCheck, Failure, FailureClass, Scope, StoredBody};
use outbox_s3::{Bytes, Object, Objects};

use crate::echo::without_body;
use crate::request_error::RequestError;

/// Time for all attempts to put one body: with one that does not answer, and another after it, well within a lease.
const PUT_TIMEOUT: Duration = Duration::from_secs(25);

/// Time to ask about a bucket.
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

/// Asks whether the bucket is there.
pub(crate) async fn head(objects: &Objects, claim_check: &ClaimCheck) -> Result<(), Failure> {
    let bucket = claim_check.location.bucket();
    let head = objects.head_bucket(bucket, ASK_TIMEOUT).await;
    head.map_err(|error| failure(&RequestError::from(error).into_failure(), bucket))
}

/// Asks after how many days the bucket deletes what is under the prefix.
pub(crate) async fn days_until_deletion(
    objects: &Objects,
    claim_check: &ClaimCheck,
) -> Result<Option<u32>, Failure> {
    let bucket = claim_check.location.bucket();
    let key = claim_check.location.key("");
    let days = objects.days_until_deletion(bucket, &key, ASK_TIMEOUT).await;
    days.map_err(|error| failure(&RequestError::from(error).into_failure(), bucket))
}

/// Nothing was sent to the queue, so that nothing is unknown, and nothing permanent was said of the message.
fn failure(failure: &Failure, bucket: &str) -> Failure {
    let class = match failure.class {
        // A word of ours: the relay had nothing to sign with, and S3 was not asked. What S3 refuses, SQS may take.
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
