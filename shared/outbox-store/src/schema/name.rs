//! The schema's name and version.
//!
//! The types wrap those of `outbox-producer`, because the semver check can't follow a re-export
//! from another crate.

use thiserror::Error;
use tokio_postgres::GenericClient;

use crate::statement::{FromRows, Statement};

/// The number of the latest migration.
pub const SCHEMA_VERSION: i32 = 24;

/// The schema that holds the outbox; `outbox` unless configured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schema(pub(crate) outbox_producer::Schema);

/// An invalid name for a schema.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(transparent)]
pub struct SchemaError(outbox_producer::SchemaError);

impl Schema {
    /// A schema of that name, which is quoted wherever it is used: `My-Schema` works.
    ///
    /// # Errors
    /// [`SchemaError`] for an empty name, one over Postgres's 63 bytes, or one with a character
    /// that can't be quoted.
    pub fn new(name: impl Into<String>) -> Result<Self, SchemaError> {
        outbox_producer::Schema::new(name).map(Self).map_err(SchemaError)
    }

    /// The name as given.
    pub fn name(&self) -> &str {
        self.0.name()
    }

    /// The name as an identifier of SQL, quoted.
    pub(crate) fn quoted(&self) -> String {
        self.0.quoted()
    }

    /// A statement's file for this schema. Only its first comment is kept, which names it in
    /// `pg_stat_activity`.
    #[doc(hidden)]
    pub fn statement(&self, file: &str) -> String {
        outbox_producer::sql::statement(file, &self.0)
    }

    /// Runs a statement for this schema on the caller's own connection.
    pub(crate) async fn query<T: FromRows>(
        &self,
        client: &impl GenericClient,
        (file, params): Statement<'_>,
    ) -> Result<T, tokio_postgres::Error> {
        client.query_typed(&self.statement(file), params).await.map(T::from_rows)
    }

    /// Puts this schema in place of `outbox` in the SQL.
    pub(crate) fn render(&self, sql: &str) -> String {
        self.0.render(sql)
    }
}
