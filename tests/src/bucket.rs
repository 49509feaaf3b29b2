//! A temporary S3 bucket on the local stack.

use std::collections::BTreeMap;
use std::io::{Read, Write};

use aws_sdk_s3::Client;
use aws_sdk_s3::config::Builder;
use aws_sdk_s3::types::{
    BucketLifecycleConfiguration, BucketVersioningStatus, ExpirationStatus, LifecycleExpiration,
    LifecycleRule, LifecycleRuleFilter, NoncurrentVersionExpiration, VersioningConfiguration,
};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use outbox_archive::Archive;
use tokio::sync::Mutex;
use uuid::Uuid;

use crate::Queue;
use crate::teardown;

/// An S3 bucket with a random name. Dropping it deletes the bucket and its objects.
pub struct Bucket {
    client: Client,
    name: String,
    /// Caches the contents that [`Self::versions`] has read, by `ETag`.
    texts: Mutex<BTreeMap<String, String>>,
}

/// A version of an object.
#[derive(Debug)]
pub struct Version {
    /// The object's key.
    pub key: String,
    /// Whether a reader of the key gets this version.
    pub is_current: bool,
    /// Its contents, unpacked if they are gzipped.
    pub text: String,
}

impl Bucket {
    /// An empty bucket.
    pub async fn create() -> Self {
        let (client, name) = (client(), format!("test-{}", Uuid::new_v4().simple()));
        client.create_bucket().bucket(&name).send().await.unwrap();
        Self { client, name, texts: Mutex::default() }
    }

    /// An empty bucket that keeps old versions.
    pub async fn versioned() -> Self {
        let bucket = Self::create().await;
        let versioning = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled);
        let put = bucket.client.put_bucket_versioning().bucket(&bucket.name);
        put.versioning_configuration(versioning.build()).send().await.unwrap();
        bucket
    }

    /// Stores an object.
    pub async fn put(&self, key: &str, body: Vec<u8>) {
        self.client
            .put_object()
            .bucket(&self.name)
            .key(key)
            .body(body.into())
            .send()
            .await
            .unwrap();
    }

    /// Every version of every object.
    pub async fn versions(&self) -> Vec<Version> {
        let listed = self.client.list_object_versions().bucket(&self.name).send().await.unwrap();
        assert_ne!(listed.is_truncated, Some(true), "the versions fit one page");
        let mut texts = self.texts.lock().await;
        let mut versions = Vec::new();
        for version in listed.versions() {
            let (key, tag) = (version.key().unwrap(), version.e_tag().unwrap());
            if !texts.contains_key(tag) {
                let get = self.client.get_object().bucket(&self.name).key(key);
                let object = get.set_version_id(version.version_id.clone()).send().await.unwrap();
                texts
                    .insert(tag.to_owned(), text_of(object.body.collect().await.unwrap().to_vec()));
            }
            let is_current = version.is_latest == Some(true);
            versions.push(Version { key: key.to_owned(), is_current, text: texts[tag].clone() });
        }
        versions
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The value for `OUTBOX_ARCHIVE` that archives into it, under the prefix `outbox`.
    pub fn archive_url(&self) -> String {
        format!("s3://{}/outbox", self.name)
    }

    /// Sets the bucket's only lifecycle rule: objects under `prefix` expire after `days`.
    pub async fn delete_after(&self, prefix: &str, days: i32) {
        self.expire(prefix, days, None).await;
    }

    /// Like [`Self::delete_after`], with an expiration for noncurrent versions.
    pub async fn expire(&self, prefix: &str, days: i32, old: Option<NoncurrentVersionExpiration>) {
        let rule = LifecycleRule::builder()
            .id("bodies")
            .status(ExpirationStatus::Enabled)
            .filter(LifecycleRuleFilter::builder().prefix(prefix).build())
            .expiration(LifecycleExpiration::builder().days(days).build())
            .set_noncurrent_version_expiration(old)
            .build();
        let rules = BucketLifecycleConfiguration::builder().rules(rule.unwrap()).build().unwrap();
        let put = self.client.put_bucket_lifecycle_configuration().bucket(&self.name);
        put.lifecycle_configuration(rules).send().await.unwrap();
    }

    /// An archive in this bucket.
    pub fn archive(&self) -> Archive {
        let location = outbox::S3Location::parse(&self.archive_url()).unwrap();
        Archive::new(&Queue::sdk_config(), location)
    }

    /// The lines of each object, by key.
    pub async fn objects(&self) -> BTreeMap<String, Vec<String>> {
        let mut objects = BTreeMap::new();
        for key in keys(&self.client, &self.name).await {
            let object = self.client.get_object().bucket(&self.name).key(&key).send().await;
            let body = object.unwrap().body.collect().await.unwrap().into_bytes();
            objects.insert(key, lines(&body));
        }
        objects
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        let name = self.name.clone();
        teardown::wait_for(async move {
            // Use a new client: the connections of `self.client` belong to the test's runtime.
            let client = client();
            let listed = client.list_object_versions().bucket(&name).send().await.unwrap();
            let versions = listed.versions().iter().map(|it| (&it.key, &it.version_id));
            let markers = listed.delete_markers().iter().map(|it| (&it.key, &it.version_id));
            for (key, version) in versions.chain(markers).collect::<Vec<_>>() {
                let delete = client.delete_object().bucket(&name).set_key(key.clone());
                let _ = delete.set_version_id(version.clone()).send().await;
            }
            let _ = client.delete_bucket().bucket(&name).send().await;
        });
    }
}

/// The lines of a gzipped object.
///
/// # Panics
/// If it is not complete, or not text.
pub fn lines(gzipped: &[u8]) -> Vec<String> {
    let mut text = String::new();
    GzDecoder::new(gzipped).read_to_string(&mut text).unwrap();
    assert!(text.ends_with('\n'), "the last line ends with a newline");
    text.lines().map(str::to_owned).collect()
}

/// Compresses text as the archive does.
pub fn gzipped(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

fn text_of(body: Vec<u8>) -> String {
    const GZIP: [u8; 2] = [0x1f, 0x8b];
    if body.starts_with(&GZIP) { lines(&body).join("\n") } else { String::from_utf8(body).unwrap() }
}

fn client() -> Client {
    Client::from_conf(Builder::from(&Queue::sdk_config()).force_path_style(true).build())
}

async fn keys(client: &Client, bucket: &str) -> Vec<String> {
    let objects = client.list_objects_v2().bucket(bucket).send().await.unwrap();
    objects.contents.unwrap_or_default().into_iter().filter_map(|object| object.key).collect()
}
