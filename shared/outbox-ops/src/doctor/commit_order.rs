//! Which destinations have commit order.

use super::finding::Finding;

const SUBJECT: &str = "commit order";

/// Names the destinations that have it, if there are any.
pub(super) fn judge(ordered: &[String]) -> Option<Finding> {
    (!ordered.is_empty()).then(|| Finding::ok(SUBJECT, format!("on for {}", ordered.join(", "))))
}
