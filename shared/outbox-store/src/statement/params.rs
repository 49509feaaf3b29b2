//! The Postgres type of each Rust value.

use serde_json::Value;
use tokio_postgres::types::{Json, ToSql, Type};
use uuid::Uuid;

/// A parameter and its type. With types, a statement needs no name and no preparing, so it works
/// through a transaction pooler.
pub type Param<'a> = (&'a (dyn ToSql + Sync), Type);

/// The value as a parameter.
pub fn param<T: Typed + ToSql + Sync>(value: &T) -> Param<'_> {
    (value, T::TYPE)
}

/// The values as a slice of parameters, for a statement whose text is chosen at run time.
#[macro_export]
macro_rules! params {
    ($($value:expr),* $(,)?) => {
        &[$($crate::statement::param(&$value)),*] as &[$crate::statement::Param<'_>]
    };
}

/// A value that is always sent as the same type.
pub trait Typed {
    /// That type.
    const TYPE: Type;
}

/// A value that can be in an array.
pub trait Element {
    /// The array's type.
    const ARRAY: Type;
}

macro_rules! types {
    ($($rust:ty => $postgres:ident $(, $array:ident)?;)*) => {$(
        impl Typed for $rust {
            const TYPE: Type = Type::$postgres;
        }
        $(impl Element for $rust {
            const ARRAY: Type = Type::$array;
        })?
    )*};
}

types! {
    bool => BOOL, BOOL_ARRAY;
    i32 => INT4, INT4_ARRAY;
    i64 => INT8, INT8_ARRAY;
    u32 => OID; // The driver sends it as nothing else. Convert a count to `i64`.
    str => TEXT, TEXT_ARRAY;
    String => TEXT, TEXT_ARRAY;
    Uuid => UUID, UUID_ARRAY;
    [u8] => BYTEA;
    Value => JSONB;
}

impl<T> Typed for Json<T> {
    const TYPE: Type = Type::JSONB;
}

impl<T: Typed + ?Sized> Typed for &T {
    const TYPE: Type = T::TYPE;
}

impl<T: Typed> Typed for Option<T> {
    const TYPE: Type = T::TYPE;
}

impl<T: Element> Typed for [T] {
    const TYPE: Type = T::ARRAY;
}

impl<T: Element> Typed for Vec<T> {
    const TYPE: Type = T::ARRAY;
}

impl<T: Element + ?Sized> Element for &T {
    const ARRAY: Type = T::ARRAY;
}

impl<T: Element> Element for Option<T> {
    const ARRAY: Type = T::ARRAY;
}
