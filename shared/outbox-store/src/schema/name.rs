//! The schema's name and version.

pub use outbox_producer::{Schema, SchemaError};

/// The number of the latest migration.
pub const SCHEMA_VERSION: i32 = 26;
