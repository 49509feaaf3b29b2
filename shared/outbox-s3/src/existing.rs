//! Objects that exist already: listing, reading, replacing and deleting them. Only an operator's
//! replay and erasure do that.

use std::error::Error as StdError;
use std::fmt::Debug;
use std::time::{Duration, Instant};

use aws_sdk_s3::operation::get_object::builders::GetObjectFluentBuilder;
use aws_sdk_s3::primitives::ByteStream;
use bytes::Bytes;

use crate::{Objects, ProvideErrorMetadata, SdkError, error_text};

/// The pauses between the tries of a download. The SDK's own attempts follow each other within a
/// moment, and it never repeats one that breaks off in the body.
const PAUSES_MS: [u64; 5] = [250, 500, 1_000, 2_000, 4_000];

/// No further try starts this long after the first failure, because each may wait for several timeouts.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// Why one try of a download has failed.
struct FailedTry {
    cause: String,
    is_transient: bool,
}

/// The failures of one download.
#[derive(Default)]
struct Retries {
    first_failed: Option<Instant>,
    n_failed: usize,
}

impl Retries {
    /// The pause after a try that failed at that time, unless it was the last.
    fn pause_after(&mut self, failed: Instant) -> Option<Duration> {
        let first_failed = *self.first_failed.get_or_insert(failed);
        let pause_ms = *PAUSES_MS.get(self.n_failed)?;
        self.n_failed += 1;
        (failed.duration_since(first_failed) < RETRY_FOR).then_some(Duration::from_millis(pause_ms))
    }
}

/// An object, as it was read.
#[derive(Debug)]
pub struct Fetched {
    /// Its bytes.
    pub body: Bytes,
    /// Identifies these bytes.
    pub e_tag: Option<String>,
}

/// Each method fails with the cause in a few words, such as `AccessDenied`.
impl Objects {
    /// All keys that begin with the prefix, each with its object's size.
    pub async fn list(&self, bucket: &str, prefix: &str) -> Result<Vec<(String, u64)>, String> {
        let list = self.client.list_objects_v2().bucket(bucket).prefix(prefix);
        let mut pages = list.into_paginator().send();
        let mut keys = Vec::new();
        while let Some(page) = pages.try_next().await.map_err(|error| cause(&error))? {
            let objects = page.contents.into_iter().flatten();
            keys.extend(
                objects.filter_map(|it| Some((it.key?, it.size.map_or(0, i64::unsigned_abs)))),
            );
        }
        Ok(keys)
    }

    /// Reads an object or an old version of it, unless it is larger than `most_bytes`. Returns
    /// `None` if it is gone. It starts again after a transient failure.
    pub async fn get_version(
        &self,
        bucket: &str,
        key: &str,
        version_id: Option<String>,
        most_bytes: u32,
    ) -> Result<Option<Fetched>, String> {
        let get = self.client.get_object().bucket(bucket).key(key).set_version_id(version_id);
        let mut retries = Retries::default();
        loop {
            let FailedTry { cause, is_transient } =
                match Box::pin(download(get.clone(), most_bytes)).await {
                    Ok(fetched) => return Ok(fetched),
                    Err(failed) => failed,
                };
            match retries.pause_after(Instant::now()).filter(|_| is_transient) {
                Some(pause) => tokio::time::sleep(pause).await,
                None => return Err(cause),
            }
        }
    }

    /// Writes over an object. Returns `false` and writes nothing if it has changed since it had
    /// that tag.
    pub async fn replace(
        &self,
        object: crate::Object<'_>,
        e_tag: Option<String>,
    ) -> Result<bool, String> {
        let put = self.client.put_object().bucket(object.bucket).key(object.key);
        let put = put.content_type(object.content_type).body(ByteStream::from(object.body));
        match put.set_if_match(e_tag).send().await {
            Ok(_) => Ok(true),
            Err(error) => match error.code() {
                Some("PreconditionFailed" | "ConditionalRequestConflict" | "NoSuchKey") => {
                    Ok(false)
                }
                _ => Err(cause(&error)),
            },
        }
    }

    /// Deletes a version or a delete marker for good. Without an id it deletes the object, which a
    /// bucket with versioning only hides.
    pub async fn delete_version(
        &self,
        bucket: &str,
        key: &str,
        version_id: Option<String>,
    ) -> Result<(), String> {
        let delete = self.client.delete_object().bucket(bucket).key(key).set_version_id(version_id);
        match delete.send().await {
            Err(error) if !is_gone(error.code()) => Err(cause(&error)),
            _ => Ok(()),
        }
    }
}

async fn download(
    get: GetObjectFluentBuilder,
    most_bytes: u32,
) -> Result<Option<Fetched>, FailedTry> {
    let object = match get.send().await {
        Ok(object) => object,
        Err(error) if is_gone(error.code()) => return Ok(None),
        Err(error) => {
            let is_transient = match &error {
                SdkError::ServiceError(refusal) => {
                    matches!(refusal.raw().status().as_u16(), 429 | 500 | 502..=504)
                        || matches!(
                            error.code(),
                            Some("RequestTimeout" | "KMS.ThrottlingException")
                        )
                }
                SdkError::DispatchFailure(failure) => !failure.is_user(),
                SdkError::TimeoutError(_) | SdkError::ResponseError(_) => true,
                _ => false,
            };
            return Err(FailedTry { cause: cause(&error), is_transient });
        }
    };
    if object.content_length.is_none_or(|n_bytes| n_bytes > most_bytes.into()) {
        let cause = format!("it is larger than {} MiB", most_bytes >> 20);
        return Err(FailedTry { cause, is_transient: false });
    }
    let body = object.body.collect().await;
    let body = body.map_err(|error| FailedTry { cause: error_text(&error), is_transient: true })?;
    Ok(Some(Fetched { body: body.into_bytes(), e_tag: object.e_tag }))
}

fn is_gone(code: Option<&str>) -> bool {
    matches!(code, Some("NoSuchKey" | "NoSuchVersion"))
}

pub(crate) fn cause<E, R>(error: &SdkError<E, R>) -> String
where
    E: ProvideErrorMetadata + StdError + 'static,
    R: Debug + 'static,
{
    error.code().map_or_else(|| error_text(error), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_for_retries_counts_from_the_first_failure() {
        let (started, mut retries) = (Instant::now(), Retries::default());
        let is_retried = [100, 129, 130]
            .map(|seconds| retries.pause_after(started + Duration::from_secs(seconds)).is_some());
        assert_eq!(is_retried, [true, true, false]);
    }
}
