//! A body that was too large for its queue: the relay put it into S3 (`claim_check`), and sent a
//! pointer in its place.

use std::fmt;
use std::future::Future;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use serde_json::value::RawValue;

use crate::failure::{Failure, HandlerError};
use crate::raw_json::RawObject;

/// The attribute that marks a body as a pointer. Its value is the real body's size in bytes.
pub(crate) const SIZE_ATTRIBUTE: &str = "ExtendedPayloadSize";

/// Where a body is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pointer {
    /// The bucket. Any sender to the queue can name any bucket, so check that it is yours.
    pub bucket: String,
    /// The object's key.
    pub key: String,
    /// How many bytes the body has.
    pub bytes: usize,
}

impl Pointer {
    /// Parses the format of AWS's extended clients: a class name and a location.
    pub(crate) fn read(body: &str, bytes: &str) -> Option<Self> {
        let (_class, place): (String, &RawValue) = serde_json::from_str(body).ok()?;
        let place = RawObject::parse(place.get())?;
        let bytes = bytes.parse().ok().filter(|_| !bytes.starts_with('+'))?;
        Some(Self { bucket: place.text("s3BucketName")?, key: place.text("s3Key")?, bytes })
    }
}

/// How to get a body.
#[derive(Clone)]
pub(crate) struct Fetch(Arc<Get>);

type Get = dyn Fn(Pointer) -> BoxFuture<'static, Result<String, HandlerError>> + Send + Sync;

impl Fetch {
    pub(crate) fn by<F, R>(get: F) -> Self
    where
        F: Fn(Pointer) -> R + Send + Sync + 'static,
        R: Future<Output = Result<String, HandlerError>> + Send + 'static,
    {
        Self(Arc::new(move |pointer| Box::pin(get(pointer))))
    }

    pub(crate) async fn get(&self, pointer: Pointer) -> Result<String, Failure> {
        let bytes = pointer.bytes;
        let body = (self.0)(pointer).await.map_err(|error| Failure::of(&*error))?;
        if body.len() == bytes { Ok(body) } else { Err(Failure::wrong_size_in_s3()) }
    }
}

impl fmt::Debug for Fetch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Fetch")
    }
}
