//! Reads the archive back, for an operator's replay and erasure.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use outbox_s3::{Fetched, Version};
use uuid::Uuid;

use crate::archive::{Archive, CONTENT_TYPE};

/// The purge puts up to 32 MiB of text into an object, and JSON can escape a byte as six.
const MOST_BYTES: u32 = 256 << 20;

const FOLDER: &str = "dispatched";

/// Why an archive could not be listed.
#[derive(Debug, thiserror::Error)]
#[error("cannot list {location}: {cause}")]
pub struct ListError {
    location: String,
    cause: String,
}

impl ListError {
    /// Whether S3 answered that the bucket doesn't exist.
    pub fn is_missing_bucket(&self) -> bool {
        self.cause == "NoSuchBucket"
    }
}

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
    /// The id of the outbox that wrote it. Releases before 0.4 wrote none.
    pub outbox: Option<Uuid>,
    /// Its packed size, if [`Archive::list`] has found it, and otherwise 0.
    pub n_bytes: u64,
}

/// An object as it was downloaded.
#[derive(Debug)]
pub struct Packed {
    address: String,
    fetched: Fetched,
}

impl Packed {
    /// Its lines.
    pub fn unpack(self) -> Result<Contents, String> {
        let Self { address, fetched } = self;
        let failed = |cause: &str| format!("cannot read {address}: {cause}");
        let mut text = String::new();
        let mut unpacked = MultiGzDecoder::new(&*fetched.body).take(MOST_BYTES.into());
        let damaged =
            "it is not whole gzipped text, so restore a good copy and delete the damaged version";
        unpacked.read_to_string(&mut text).map_err(|_| failed(damaged))?;
        if unpacked.limit() == 0 {
            return Err(failed("it unpacks to more than 256 MiB"));
        }
        Ok(Contents { text, e_tag: fetched.e_tag })
    }
}

/// An object's lines.
#[derive(Debug)]
pub struct Contents {
    /// One line of JSON for each message, in order of id.
    pub text: String,
    e_tag: Option<String>,
}

/// Each method fails with a sentence that names the place and the cause, and quotes nothing from an
/// object.
impl Archive {
    /// Its objects. The location may also be one year, month or day of an archive.
    pub async fn list(&self) -> Result<Vec<StoredObject>, ListError> {
        let keys = self.objects.list(self.location.bucket(), &self.prefix()).await;
        let keys =
            keys.map_err(|cause| ListError { location: self.location.to_string(), cause })?;
        let sized =
            |(key, n_bytes): (String, u64)| Some(StoredObject { n_bytes, ..self.object(key)? });
        Ok(keys.into_iter().filter_map(sized).collect())
    }

    /// How the keys of its objects begin.
    pub(crate) fn prefix(&self) -> String {
        let own = self.location.key("");
        let is_part = own.split('/').rev().take(5).any(|part| part == FOLDER);
        if is_part { own } else { format!("{own}{FOLDER}/") }
    }

    /// The object with this key, if it is one of this archive.
    pub fn object(&self, key: String) -> Option<StoredObject> {
        StoredObject::named(key).filter(|object| object.belongs_to(&self.location.key("")))
    }

    /// Downloads and unpacks an object.
    pub async fn read(&self, object: &StoredObject) -> Result<Contents, String> {
        self.download(object, None).await?.ok_or_else(|| self.missing(object))?.unpack()
    }

    /// Downloads an object, or one version of it. Returns `None` if the object is gone, or if that
    /// version was deleted or replaced since it was listed.
    pub async fn download(
        &self,
        object: &StoredObject,
        version: Option<&Version>,
    ) -> Result<Option<Packed>, String> {
        // Naming a version takes another permission, which a bucket without versioning should not
        // need.
        let id = version.filter(|it| !it.is_current).and_then(|it| it.id.clone());
        let address = self.address_of(&object.key, id.as_deref());
        let fetched =
            self.objects.get_version(self.location.bucket(), &object.key, id, MOST_BYTES).await;
        let fetched = fetched.map_err(|cause| format!("cannot read {address}: {cause}"))?;
        let unchanged = fetched.filter(|it| version.is_none_or(|listed| listed.e_tag == it.e_tag));
        Ok(unchanged.map(|fetched| Packed { address, fetched }))
    }

    /// The sentence for an object that was listed, and is gone.
    pub fn missing(&self, object: &StoredObject) -> String {
        format!("cannot read {}: NoSuchKey", self.address(object))
    }

    /// Replaces an object by some of its lines, or deletes it if there are none. Returns `false`
    /// and replaces nothing if it has changed since it was read.
    pub async fn keep_only(
        &self,
        object: &StoredObject,
        read: &Contents,
        lines: &[&str],
    ) -> Result<bool, String> {
        let (bucket, key) = (self.location.bucket(), object.key.as_str());
        let changed = if lines.is_empty() {
            self.objects.delete_version(bucket, key, None).await.map(|()| true)
        } else {
            let body = packed(lines).expect("it is packed in memory").into();
            let object = outbox_s3::Object { bucket, key, content_type: CONTENT_TYPE, body };
            self.objects.replace(object, read.e_tag.clone()).await
        };
        changed.map_err(|cause| format!("cannot rewrite {}: {cause}", self.address(object)))
    }

    /// As `s3://BUCKET/KEY`.
    pub fn address(&self, object: &StoredObject) -> String {
        self.address_of(&object.key, None)
    }

    /// As `s3://BUCKET/KEY (version ID)`.
    pub fn address_of(&self, key: &str, version_id: Option<&str>) -> String {
        let version = version_id.map_or_default(|id| format!(" (version {id})"));
        format!("s3://{}/{key}{version}", self.location.bucket())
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
    /// Reads a key that ends as `ObjectBuilder::finish` names it. Any other object is not the
    /// archive's.
    fn named(key: String) -> Option<Self> {
        let parts: Vec<_> = key.strip_suffix(".ndjson.gz")?.split('/').collect();
        let [.., FOLDER, year, month, day, name] = parts[..] else { return None };
        let (ids, hash) = name.rsplit_once('-')?;
        let outbox = hash.split_once('.').and_then(|(_, id)| id.parse().ok());
        // An id can be negative, so the dash between the two is the first one after the start.
        let dash = ids.get(1..)?.find('-')? + 1;
        let (first_id, last_id) = (ids[..dash].parse().ok()?, ids[dash + 1..].parse().ok()?);
        Some(Self {
            day: format!("{year}-{month}-{day}"),
            first_id,
            last_id,
            outbox,
            key,
            n_bytes: 0,
        })
    }

    /// Whether its archive starts at this prefix, or above it. One that starts further down is
    /// another outbox's.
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
    fn the_day_and_the_ids_are_parsed_from_an_objects_key() {
        for (first_id, last_id, outbox) in
            [(4_711, 5_822, None), (-9, -7, None), (-1, 3, Some(Uuid::max()))]
        {
            let mut builder = ObjectBuilder::new("2026-11-30");
            if let Some(id) = outbox {
                builder = builder.of_outbox(id);
            }
            builder.push(first_id, &"a").unwrap();
            builder.push(last_id, &"b").unwrap();
            let key = format!("old/{}", builder.finish().unwrap().unwrap().name);
            let day = "2026-11-30".to_owned();
            let expected =
                StoredObject { key: key.clone(), day, first_id, last_id, outbox, n_bytes: 0 };
            assert_eq!(StoredObject::named(key), Some(expected));
        }
        for foreign in ["dispatched/notes.txt", "dispatched/2026/11/30/all.ndjson.gz"] {
            assert_eq!(StoredObject::named(foreign.to_owned()), None);
        }
    }

    #[test]
    fn an_archive_under_a_deeper_prefix_belongs_to_another_outbox() {
        let key = "dispatched/eu/dispatched/2026/11/30/1-2-abc.ndjson.gz";
        let object = StoredObject::named(key.to_owned()).unwrap();
        let prefixes = ["", "dispatched/", "dispatched/eu/", "dispatched/eu/dispatched/2026/"];
        assert_eq!(prefixes.map(|prefix| object.belongs_to(prefix)), [false, false, true, true]);
    }
}
