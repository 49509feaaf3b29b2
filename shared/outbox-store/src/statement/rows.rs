//! Reads rows into values. A missing column or a wrong type is a bug, so it panics.

use tokio_postgres::Row;
use tokio_postgres::types::FromSqlOwned;
use uuid::Uuid;

/// What one row can be read as: a struct with the derive, the first column, or the first two as a
/// pair.
pub trait FromRow {
    /// Reads the row.
    fn from_row(row: &Row) -> Self;
}

/// What a statement's result can be read as: nothing, its only row, or a `Vec` of all rows. A
/// [`Row`] stays as it is.
pub trait FromRows {
    /// Reads the result.
    fn from_rows(rows: Vec<Row>) -> Self;
}

/// Derives [`FromRow`](trait@FromRow), which reads each field from the column of the same name. A
/// field can choose another way:
///
/// | `#[derive_args(...)]` | Reads |
/// | --- | --- |
/// | `column = "name"` | that column |
/// | `map = function` | the field's column, and passes it through the function |
/// | `column = "name", map = function` | both |
/// | `with = function` | what the function makes of the whole row |
#[macro_export]
macro_rules! FromRow {
    (
        $(#[$_outer:meta])* $_visibility:vis struct $name:ident {
            $($(#[$($attribute:tt)*])* $_field_visibility:vis $field:ident: $_type:ty),* $(,)?
        }
    ) => {
        impl $crate::statement::FromRow for $name {
            fn from_row(row: &$crate::statement::Row) -> Self {
                Self { $($field: $crate::FromRow!(@row, $field $([$($attribute)*])*)),* }
            }
        }
    };
    (@$row:ident, $field:ident) => { $row.get(stringify!($field)) };
    (@$row:ident, $field:ident [derive_args(column = $column:literal)] $($_rest:tt)*) => { $row.get($column) };
    (@$row:ident, $field:ident [derive_args(map = $map:path)] $($_rest:tt)*) => { $map($row.get(stringify!($field))) };
    (@$row:ident, $field:ident [derive_args(column = $column:literal, map = $map:path)] $($_rest:tt)*) => { $map($row.get($column)) };
    (@$row:ident, $field:ident [derive_args(with = $read:path)] $($_rest:tt)*) => { $read($row) };
    (@$row:ident, $field:ident [derive_args $_unknown:tt] $($_rest:tt)*) => { compile_error!("expected column, map or with") };
    (@$row:ident, $field:ident $_other_attribute:tt $($rest:tt)*) => { $crate::FromRow!(@$row, $field $($rest)*) };
}

macro_rules! first_column {
    ($($value:ty),*) => {$(
        impl FromRow for $value {
            fn from_row(row: &Row) -> Self {
                row.get(0)
            }
        }
    )*};
}

first_column!(bool, Option<bool>, i32, i64, String, Option<String>, Uuid);

impl<A: FromSqlOwned, B: FromSqlOwned> FromRow for (A, B) {
    fn from_row(row: &Row) -> Self {
        (row.get(0), row.get(1))
    }
}

impl FromRows for () {
    fn from_rows(_: Vec<Row>) {}
}

impl<T: FromRow> FromRows for T {
    fn from_rows(rows: Vec<Row>) -> Self {
        T::from_row(&rows[0])
    }
}

impl<T: FromRow> FromRows for Vec<T> {
    fn from_rows(rows: Vec<Row>) -> Self {
        rows.iter().map(T::from_row).collect()
    }
}

impl FromRows for Row {
    fn from_rows(mut rows: Vec<Row>) -> Self {
        rows.swap_remove(0)
    }
}

impl FromRows for Vec<Row> {
    fn from_rows(rows: Vec<Row>) -> Self {
        rows
    }
}
