//! The archive: purged messages as gzipped NDJSON objects in S3.
//!
//! An [`Object`] is compressed as its messages are added. [`Archive::put`] writes it, and returns
//! once S3 has acknowledged it. This crate knows nothing of Postgres. The purge deletes the
//! archived rows, and makes sure that it never does so earlier.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod archive;
mod error;
mod object;
mod stored;
mod versions;

pub use archive::Archive;
pub use error::Error;
pub use object::{Object, ObjectBuilder};
pub use outbox_s3::{History, Version, VersionListing};
pub use stored::{Contents, ListError, Packed, StoredObject};
