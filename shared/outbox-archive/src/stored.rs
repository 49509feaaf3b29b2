//! Reads the archive back, for an operator's replay and erasure. It is internal, and any release may change it.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use outbox_s3::Former;

use crate::archive::{Archive, CONTENT_TYPE};

/// The purge puts up to 32 MiB of text into an object, and JSON can escape a byte as six.
const MOST_BYTES: u32 = 256 << 20;

const FOLDER: &str = "dispatched";

/// An object of the archive, as its key describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredObject {
    /// Its whole key.
    pub key: String,
    /// When its messages were dispatched, as `2026-11-30`.
    pub day: String,
    /// No message in it has a lower id.
    pub first_id: i64,
    /// Nor a higher one than this.
    pub last_id: i64,
}

/// An object's lines.
#[derive(Debug)]
pub struct Contents {
    /// One line of JSON for each message, in order of id.
    pub text: String,
    e_tag: Option<String>,
}

/// Each method fails with a sentence that names the place and the cause, and quotes nothing from an object.
#[doc(hidden)]
impl Archive {
    /// Its objects. The location may also be one year, month or day of an archive.
    pub async fn list(&self) -> Result<Vec<StoredObject>, String> {
        let own = self.location.key("");
        let is_part = own.split('/').rev().take(5).any(|part| part == FOLDER);
        let prefix = if is_part { own.clone() } else { format!("{own}{FOLDER}/") };
        let keys = self.objects.list(self.location.bucket(), &prefix).await;
        let keys = keys.map_err(|cause| format!("cannot list {}: {cause}", self.location))?;
        let objects = keys.into_iter().filter_map(StoredObject::named);
        Ok(objects.filter(|object| object.belongs_to(&own)).collect())
    }

    /// Downloads and unpacks an object.
    pub async fn read(&self, object: &StoredObject) -> Result<Contents, String> {
        let failed = |cause: &str| format!("cannot read {}: {cause}", self.address(object));
        let fetched = self.objects.get(self.location.bucket(), &object.key, MOST_BYTES).await;
        let fetched = fetched.map_err(|cause| failed(&cause))?;
        let mut text = String::new();
        let mut unpacked = MultiGzDecoder::new(&*fetched.body).take(MOST_BYTES.into());
        unpacked.read_to_string(&mut text).map_err(|_| failed("it is not whole gzipped text"))?;
        if unpacked.limit() == 0 {
            return Err(failed("it unpacks to more than 256 MiB"));
        }
        Ok(Contents { text, e_tag: fetched.e_tag })
    }

    /// Replaces an object by some of its lines, or deletes it if there are none. Returns `None` and replaces nothing if it has
    /// changed since it was read.
    pub async fn keep_only(
        &self,
        object: &StoredObject,
        read: &Contents,
        lines: &[&str],
    ) -> Result<Option<Former>, String> {
        let (bucket, key) = (self.location.bucket(), object.key.as_str());
        let changed = if lines.is_empty() {
            self.objects.delete(bucket, key).await.map(Some)
        } else {
            let body = packed(lines).expect("it is packed in memory").into();
            let object = outbox_s3::Object { bucket, key, content_type: CONTENT_TYPE, body };
            self.objects.replace(object, read.e_tag.clone()).await
        };
        changed.map_err(|cause| format!("cannot rewrite {}: {cause}", self.address(object)))
    }

    /// Deletes the objects at this location whose names begin so, and returns their addresses. An erasure uses it for large bodies.
    pub async fn delete_named(&self, start: &str) -> Result<Vec<(String, Former)>, String> {
        let (bucket, prefix) = (self.location.bucket(), self.location.key(start));
        let keys = self.objects.list(bucket, &prefix).await;
        let mut deleted = Vec::new();
        for key in keys.map_err(|cause| format!("cannot list s3://{bucket}/{prefix}*: {cause}"))? {
            let address = format!("s3://{bucket}/{key}");
            let former = self.objects.delete(bucket, &key).await;
            let former = former.map_err(|cause| format!("cannot delete {address}: {cause}"))?;
            deleted.push((address, former));
        }
        Ok(deleted)
    }

    /// As `s3://BUCKET/KEY`.
    pub fn address(&self, object: &StoredObject) -> String {
        format!("s3://{}/{}", self.location.bucket(), object.key)
    }
}

fn packed(lines: &[&str]) -> std::io::Result<Vec<u8>> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    for line in lines {
        writeln!(gzip, "{line}")?;
    }
    gzip.finish()
}

impl StoredObject {
    /// Reads a key that ends as `ObjectBuilder::finish` names it. Any other object is not the archive's.
    fn named(key: String) -> Option<Self> {
        let parts: Vec<_> = key.strip_suffix(".ndjson.gz")?.split('/').collect();
        let [.., FOLDER, year, month, day, name] = parts[..] else { return None };
        let (ids, _hash) = name.rsplit_once('-')?;
        // An id can be negative, so the dash between the two is the first one after the start.
        let dash = ids.get(1..)?.find('-')? + 1;
        let (first_id, last_id) = (ids[..dash].parse().ok()?, ids[dash + 1..].parse().ok()?);
        Some(Self { day: format!("{year}-{month}-{day}"), first_id, last_id, key })
    }

    /// Whether its archive starts at this prefix, or above it. One that starts further down is another outbox's.
    fn belongs_to(&self, prefix: &str) -> bool {
        let root = self.key.rsplit_once(&format!("{FOLDER}/")).map_or("", |(root, _)| root);
        prefix.starts_with(root)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ObjectBuilder;

    #[test]
    fn a_key_gives_back_the_day_and_the_ids_that_named_it() {
        for (first_id, last_id) in [(4_711, 5_822), (-9, -7), (-1, 3)] {
            let mut builder = ObjectBuilder::new("2026-11-30");
            builder.push(first_id, &"a").unwrap();
            builder.push(last_id, &"b").unwrap();
            let key = format!("old/{}", builder.finish().unwrap().unwrap().name);
            let day = "2026-11-30".to_owned();
            let expected = StoredObject { key: key.clone(), day, first_id, last_id };
            assert_eq!(StoredObject::named(key), Some(expected));
        }
        for foreign in ["dispatched/notes.txt", "dispatched/2026/11/30/all.ndjson.gz"] {
            assert_eq!(StoredObject::named(foreign.to_owned()), None);
        }
    }

    #[test]
    fn an_archive_further_down_belongs_to_another_outbox() {
        let key = "dispatched/eu/dispatched/2026/11/30/1-2-abc.ndjson.gz";
        let object = StoredObject::named(key.to_owned()).unwrap();
        let prefixes = ["", "dispatched/", "dispatched/eu/", "dispatched/eu/dispatched/2026/"];
        assert_eq!(prefixes.map(|prefix| object.belongs_to(prefix)), [false, false, true, true]);
    }
}
