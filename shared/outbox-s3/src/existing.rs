//! Objects that exist already: listing, reading, replacing and deleting them. Only an operator's replay and erasure do that.

use std::error::Error as StdError;
use std::fmt::Debug;

use aws_sdk_s3::primitives::ByteStream;
use bytes::Bytes;

use crate::{Objects, ProvideErrorMetadata, SdkError, error_text};

/// An object, as it was read.
#[derive(Debug)]
pub struct Fetched {
    /// Its bytes.
    pub body: Bytes,
    /// Identifies these bytes.
    pub e_tag: Option<String>,
}

/// What became of an object's former bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Former {
    /// They are gone.
    Gone,
    /// The bucket has versioning, and keeps them as an old version.
    Kept,
}

/// Each method fails with the cause in a few words, such as `AccessDenied`.
#[doc(hidden)]
impl Objects {
    /// All keys that begin with the prefix.
    pub async fn list(&self, bucket: &str, prefix: &str) -> Result<Vec<String>, String> {
        let list = self.client.list_objects_v2().bucket(bucket).prefix(prefix);
        let mut pages = list.into_paginator().send();
        let mut keys = Vec::new();
        while let Some(page) = pages.try_next().await.map_err(|error| cause(&error))? {
            keys.extend(page.contents.into_iter().flatten().filter_map(|object| object.key));
        }
        Ok(keys)
    }

    /// Reads an object, unless it is larger than `most_bytes`.
    pub async fn get(&self, bucket: &str, key: &str, most_bytes: u32) -> Result<Fetched, String> {
        let get = self.client.get_object().bucket(bucket).key(key);
        let object = get.send().await.map_err(|error| cause(&error))?;
        if object.content_length.is_none_or(|n_bytes| n_bytes > most_bytes.into()) {
            return Err(format!("it is larger than {} MiB", most_bytes >> 20));
        }
        let body = object.body.collect().await.map_err(|error| error_text(&error))?;
        Ok(Fetched { body: body.into_bytes(), e_tag: object.e_tag })
    }

    /// Writes over an object. Returns `None` and writes nothing if it has changed since it had that tag.
    pub async fn replace(
        &self,
        object: crate::Object<'_>,
        e_tag: Option<String>,
    ) -> Result<Option<Former>, String> {
        let put = self.client.put_object().bucket(object.bucket).key(object.key);
        let put = put.content_type(object.content_type).body(ByteStream::from(object.body));
        match put.set_if_match(e_tag).send().await {
            Ok(put) => Ok(Some(former(put.version_id.as_deref()))),
            Err(error) if error.code() == Some("PreconditionFailed") => Ok(None),
            Err(error) => Err(cause(&error)),
        }
    }

    /// Deletes an object.
    pub async fn delete(&self, bucket: &str, key: &str) -> Result<Former, String> {
        let delete = self.client.delete_object().bucket(bucket).key(key);
        let deleted = delete.send().await.map_err(|error| cause(&error))?;
        Ok(former(deleted.version_id.as_deref()))
    }
}

/// S3 names a version only in a bucket that has had versioning.
fn former(version_id: Option<&str>) -> Former {
    if version_id.is_some() { Former::Kept } else { Former::Gone }
}

fn cause<E, R>(error: &SdkError<E, R>) -> String
where
    E: ProvideErrorMetadata + StdError + 'static,
    R: Debug + 'static,
{
    error.code().map_or_else(|| error_text(error), str::to_owned)
}
