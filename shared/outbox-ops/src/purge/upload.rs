//! A purge announces each upload to the archive before it reads the messages. An erasure empties
//! its rows, and then waits for the uploads that are announced. So no erased text reaches the
//! archive after the erasure has listed it.

use std::time::{Duration, Instant};

use outbox_store::statement::{milliseconds, sql};
use outbox_store::{Error, Store};
use uuid::Uuid;

/// Time to read, pack and store one object.
const UPLOAD_TIME: Duration = Duration::from_secs(75);

/// Time for S3 to finish a request that the purge has given up.
const MARGIN: Duration = Duration::from_secs(15);

pub(super) struct Upload {
    id: Uuid,
    started: Instant,
}

impl Upload {
    /// Call it before reading the messages of an object.
    pub(super) async fn announce(store: &Store) -> Result<Self, Error> {
        let upload = Self { id: Uuid::new_v4(), started: Instant::now() };
        let expiry_ms = milliseconds(UPLOAD_TIME + MARGIN);
        store.guarded::<()>(sql!("announce_upload.sql", upload.id, expiry_ms)).await?;
        Ok(upload)
    }

    /// The purge must give up after this time, because erasures then stop waiting for it.
    pub(super) fn time_left(&self) -> Duration {
        UPLOAD_TIME.saturating_sub(self.started.elapsed())
    }

    /// Call it once the object is stored, or surely won't be.
    pub(super) async fn end(self, store: &Store) -> Result<(), Error> {
        store.guarded(sql!("end_upload.sql", self.id)).await
    }
}
