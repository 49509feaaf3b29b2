//! Objects that exist already: listing, reading, replacing and deleting them. Only an operator's
//! replay and erasure do that.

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
    /// `None` if it is gone.
    pub async fn get_version(
        &self,
        bucket: &str,
        key: &str,
        version_id: Option<String>,
        most_bytes: u32,
    ) -> Result<Option<Fetched>, String> {
        let get = self.client.get_object().bucket(bucket).key(key).set_version_id(version_id);
        let object = match get.send().await {
            Err(error) if is_gone(error.code()) => return Ok(None),
            answer => answer.map_err(|error| cause(&error))?,
        };
        if object.content_length.is_none_or(|n_bytes| n_bytes > most_bytes.into()) {
            return Err(format!("it is larger than {} MiB", most_bytes >> 20));
        }
        let body = object.body.collect().await.map_err(|error| error_text(&error))?;
        Ok(Some(Fetched { body: body.into_bytes(), e_tag: object.e_tag }))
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
