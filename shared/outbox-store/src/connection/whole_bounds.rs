//! Lets a statement do without the function `outbox.bounds`, for an outbox that has no bookmark.
//!
//! The call is a fifth of a scan. And to find a function by name, a new session loads every function of that name in the database. Among
//! 1,000 schemas, that takes longer than the scan and the claim take to run.
//!
//! Whole bounds cover every message, so they are right even if a bookmark appears.

const WHOLE_BOUNDS: &str = include_str!("../relay/whole_bounds.sql");
const ALL_NAMES: &str =
    concat!("ARRAY(\n", include_str!("../relay/unfinished_destinations.sql"), ")");

/// The file with a subquery in place of its call, or `None` if it has no call. The call's first argument is a parameter or `NULL`.
pub(super) fn inlined(file: &str) -> Option<String> {
    let (before, call) = file.split_once("FROM outbox.bounds(")?;
    let (arguments, after) = call.split_once(')')?;
    let names = match arguments.split(',').next()? {
        "NULL" => ALL_NAMES,
        parameter => parameter,
    };
    Some(format!("{before}FROM (\n{}){after}", WHOLE_BOUNDS.replace("$1::text[]", names)))
}
