//! The archive's place in S3, and the one call that writes there.

use std::time::Duration;

use aws_config::SdkConfig;
use outbox::S3Location;
use outbox_s3::Objects;

use crate::error::Error;
use crate::object::Object;

/// Time for all attempts of one call; a purge near its deadline allows less.
const CALL_TIMEOUT: Duration = Duration::from_secs(40);

pub(crate) const CONTENT_TYPE: &str = "application/gzip";

/// A bucket and a prefix to write under. It is cheap to clone. Build it once, because it keeps its
/// connections.
#[derive(Clone, Debug)]
pub struct Archive {
    pub(crate) objects: Objects,
    pub(crate) location: S3Location,
}

impl Archive {
    /// An archive there, with the configuration's region, endpoint and credentials. Touches no
    /// network.
    #[must_use]
    pub fn new(config: &SdkConfig, location: S3Location) -> Self {
        Self { objects: Objects::new(config), location }
    }

    /// Writes an object within that time, and replaces any of the same name. When it returns `Ok`,
    /// S3 has stored all of it.
    ///
    /// # Errors
    /// [`Error`] names the bucket, the key and the code. If the response was lost, the object may
    /// still exist.
    ///
    /// # Cancellation
    /// A dropped future leaves the object written as a whole, or not at all: S3 shows no half
    /// object.
    pub async fn put(&self, object: Object, time: Duration) -> Result<(), Error> {
        let bucket = self.location.bucket();
        let key = self.location.key(&object.name);
        let body = object.body.into();
        let object = outbox_s3::Object { bucket, key: &key, content_type: CONTENT_TYPE, body };
        let put = self.objects.put(object, time.min(CALL_TIMEOUT)).await;
        put.map_err(|error| Error::new(bucket, &key, &error))
    }

    /// The bucket and the prefix.
    pub fn location(&self) -> &S3Location {
        &self.location
    }
}
