//! A query is its `.sql` file and one typed call.
//!
//! ```no_run
//! use macro_rules_attribute::derive;
//! use outbox_store::statement::{FromRow, sql};
//! use outbox_store::{Error, Store};
//!
//! #[derive(FromRow!)]
//! struct Version {
//!     version: i32,
//! }
//!
//! async fn version(store: &Store) -> Result<Version, Error> {
//!     store.query(sql!("identity/check_version.sql")).await
//! }
//! ```
//!
//! The values give the parameters their types (`params.rs`), and the result's type says how to read
//! the rows (`rows.rs`).

pub mod marks;
mod params;
mod rows;

use std::time::Duration;

use outbox_producer::Schema;
pub use params::{Element, Param, Typed, param};
pub use rows::{FromRow, FromRows};
use tokio_postgres::GenericClient;
pub use tokio_postgres::Row;
pub use tokio_postgres::types::Json;

pub use crate::connection::settings::{BEGIN_GUARDED, KEEP_PLANS};
pub use crate::{FromRow, params, sql};

/// The text of a `.sql` file, and its parameters.
pub type Statement<'a> = (&'a str, &'a [Param<'a>]);

/// Runs a statement for that schema on the caller's own connection.
pub async fn query<T: FromRows>(
    client: &impl GenericClient,
    schema: &Schema,
    (file, params): Statement<'_>,
) -> Result<T, tokio_postgres::Error> {
    client.query_typed(&schema.statement(file), params).await.map(T::from_rows)
}

/// A duration as the statements take it.
pub fn milliseconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

/// A [`Statement`]: the path of its file from the caller's, and the values of `$1`, `$2` and so on.
/// It borrows the values.
#[macro_export]
macro_rules! sql {
    ($file:literal $(, $value:expr)* $(,)?) => {
        (include_str!($file), $crate::params![$($value),*])
    };
}
