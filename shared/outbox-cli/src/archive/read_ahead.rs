//! Downloads the archive's objects before their turn, so that a reader doesn't wait for S3 once for
//! each. They stay packed until they are read.

use std::collections::VecDeque;

use outbox_archive::{Archive, Contents, Packed, StoredObject, Version};
use tokio::task::JoinHandle;

const MOST_OBJECTS_AHEAD: usize = 16;

/// A larger object is downloaded only when its turn comes.
const MOST_BYTES_AHEAD: u64 = 32 << 20;

/// The objects that a reader has yet to read, in its order.
#[derive(Default)]
pub(crate) struct ReadAhead {
    planned: VecDeque<PlannedRead>,
}

struct PlannedRead {
    archive: Archive,
    object: StoredObject,
    version: Option<Version>,
    download: Option<JoinHandle<Result<Option<Packed>, String>>>,
}

impl ReadAhead {
    /// Adds an object, or one version of it, to the end of the plan.
    pub(crate) fn plan(
        &mut self,
        archive: &Archive,
        object: &StoredObject,
        version: Option<&Version>,
    ) {
        self.planned.push_back(PlannedRead {
            archive: archive.clone(),
            object: object.clone(),
            version: version.cloned(),
            download: None,
        });
    }

    /// As [`Archive::download`], but unpacked. It drops what the reader has skipped in the plan.
    /// Each planned download serves one read, so a second read always gets the object from S3.
    pub(crate) async fn read(
        &mut self,
        archive: &Archive,
        object: &StoredObject,
        version: Option<&Version>,
    ) -> Result<Option<Contents>, String> {
        let position = self.planned.iter().position(|it| {
            it.object == *object
                && it.version.as_ref() == version
                && it.archive.location() == archive.location()
        });
        let planned = position.and_then(|at| self.planned.drain(..=at).next_back());
        let download = planned.and_then(|mut it| it.download.take());
        self.start_downloads();

        let packed = match download {
            Some(download) => download
                .await
                .map_err(|_| format!("cannot read {}: it was cut off", archive.address(object)))?,
            None => Box::pin(archive.download(object, version)).await,
        };
        packed?.map(Packed::unpack).transpose()
    }

    fn start_downloads(&mut self) {
        let n_ahead = n_within_limits(self.planned.iter().map(PlannedRead::n_bytes));
        for next in self.planned.iter_mut().take(n_ahead).filter(|it| it.download.is_none()) {
            let (archive, object) = (next.archive.clone(), next.object.clone());
            let version = next.version.clone();
            next.download = Some(tokio::spawn(async move {
                Box::pin(archive.download(&object, version.as_ref())).await
            }));
        }
    }
}

/// How many of the next objects, which have these sizes, may be in memory at once.
fn n_within_limits(sizes: impl Iterator<Item = u64>) -> usize {
    let totals = sizes.take(MOST_OBJECTS_AHEAD).scan(0_u64, |total, n_bytes| {
        *total = total.saturating_add(n_bytes);
        Some(*total)
    });
    totals.take_while(|&total| total <= MOST_BYTES_AHEAD).count()
}

impl PlannedRead {
    fn n_bytes(&self) -> u64 {
        self.version.as_ref().map_or(self.object.n_bytes, |version| version.n_bytes)
    }
}

impl Drop for PlannedRead {
    fn drop(&mut self) {
        if let Some(download) = &self.download {
            download.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn downloads_are_limited_by_their_number_and_by_their_bytes() {
        let n_ahead = |n_bytes: u64| n_within_limits(std::iter::repeat_n(n_bytes, 100));
        assert_eq!([1_000, 10 << 20, 32 << 20, 33 << 20].map(n_ahead), [16, 3, 1, 0]);
    }
}
