//! A purge announces each upload to the archive before it reads the messages. An erasure empties its rows, and then waits for the
//! uploads that are announced. So no erased text reaches the archive after the erasure has listed it.

use std::time::{Duration, Instant};

use uuid::Uuid;

use crate::connection::milliseconds;
use crate::error::Error;
use crate::statement::sql;
use crate::store::Store;

/// Time to read, pack and store one object.
const UPLOAD_TIME: Duration = Duration::from_secs(75);

/// Time for S3 to finish a request that the purge has given up.
const MARGIN: Duration = Duration::from_secs(15);

/// An announced upload.
#[derive(Debug)]
pub struct Upload {
    id: Uuid,
    started: Instant,
}

impl Upload {
    /// The purge must give up after this time, because erasures then stop waiting for it.
    pub fn time_left(&self) -> Duration {
        UPLOAD_TIME.saturating_sub(self.started.elapsed())
    }
}

#[doc(hidden)]
impl Store {
    /// Call it before reading the messages of an object.
    pub async fn announce_upload(&self) -> Result<Upload, Error> {
        let upload = Upload { id: Uuid::new_v4(), started: Instant::now() };
        let expiry_ms = milliseconds(UPLOAD_TIME + MARGIN);
        self.guarded::<()>(sql!("announce_upload.sql", upload.id, expiry_ms)).await?;
        Ok(upload)
    }

    /// Call it once the object is stored, or surely won't be.
    pub async fn end_upload(&self, upload: Upload) -> Result<(), Error> {
        self.guarded(sql!("end_upload.sql", upload.id)).await
    }

    /// The ids of the uploads that may be under way.
    pub async fn uploads(&self) -> Result<Vec<Uuid>, Error> {
        self.guarded(sql!("uploads.sql")).await
    }
}
