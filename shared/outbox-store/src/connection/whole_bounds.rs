//! Lets a statement do without the function `outbox.bounds`, for an outbox that has no bookmark.
//!
//! The call is a fifth of a scan. And to find a function by name, a new session loads every
//! function of that name in the database. Among 1,000 schemas, that takes longer than the scan and
//! the claim take to run.
//!
//! Whole bounds cover every message, so they are right even if a bookmark appears.

use crate::statement::marks::Section;

const WHOLE_BOUNDS: &str = include_str!("../relay/whole_bounds.sql");
const ALL_NAMES: &str =
    concat!("ARRAY(\n", include_str!("../relay/unfinished_destinations.sql"), ")");

/// The file with a subquery in its section `bounds`, if it has one. The mark names the
/// destinations: a parameter, or `NULL` for all.
pub(super) fn inlined(file: &str) -> Option<String> {
    let section = Section::find(file, "bounds")?;
    let names = if section.argument == "NULL" { ALL_NAMES } else { section.argument };
    Some(section.fill(&format!("FROM (\n{})", WHOLE_BOUNDS.replace("$1::text[]", names))))
}
