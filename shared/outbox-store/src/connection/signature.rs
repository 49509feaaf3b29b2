//! Makes Postgres refuse to run any other statement in place of a prepared one.
//!
//! The driver names its statements s0, s1 and so on, in every process. If a pooler stops tracking
//! them while we are connected, our name may mean another client's statement. A check inside our
//! own statement would not help then.
//!
//! So a statement gets further parameters that it doesn't use, and their types spell out a checksum
//! of its text. Each value is an empty array, whose binary form names its type. Postgres checks the
//! number and the types of the values before it runs anything.

use std::hash::{DefaultHasher, Hash, Hasher};

use tokio_postgres::types::Type;

use crate::statement::Param;

/// One for each octal digit.
const DIGITS: [Param<'static>; 8] = [
    (&Vec::<bool>::new(), Type::BOOL_ARRAY),
    (&Vec::<i8>::new(), Type::CHAR_ARRAY),
    (&Vec::<i16>::new(), Type::INT2_ARRAY),
    (&Vec::<i32>::new(), Type::INT4_ARRAY),
    (&Vec::<i64>::new(), Type::INT8_ARRAY),
    (&Vec::<u32>::new(), Type::OID_ARRAY),
    (&Vec::<f32>::new(), Type::FLOAT4_ARRAY),
    (&Vec::<f64>::new(), Type::FLOAT8_ARRAY),
];

/// Two statements have the same signature once in a billion times.
const N_DIGITS: usize = 10;

/// The statement's own parameters, followed by its signature.
pub(super) fn signed<'a>(sql: &str, params: &[Param<'a>]) -> Vec<Param<'a>> {
    let mut hasher = DefaultHasher::new();
    sql.hash(&mut hasher);
    let checksum = hasher.finish();
    let digit = |place: usize| DIGITS[((checksum >> (3 * place)) & 0o7) as usize].clone();
    params.iter().cloned().chain((0..N_DIGITS).map(digit)).collect()
}
