//! Which destinations have commit order, and which could use it.

use super::finding::Finding;

const SUBJECT: &str = "commit order";

/// Names the destinations that have it, if there are any.
pub(super) fn judge(ordered: &[String]) -> Option<Finding> {
    (!ordered.is_empty()).then(|| Finding::ok(SUBJECT, format!("on for {}", ordered.join(", "))))
}

/// A note for each FIFO target without it. An application that takes its own locks doesn't need it.
#[cfg(feature = "destinations")]
pub(super) fn suggest(destinations: &outbox::Destinations, ordered: &[String]) -> Vec<Finding> {
    destinations
        .iter()
        .filter(|destination| destination.target.is_fifo() && !ordered.contains(&destination.name))
        .map(|destination| {
            let name = &destination.name;
            let advice = format!(
                "off for {name}, which has a FIFO target. Concurrent transactions can publish a \
                 group's messages against the order of their commits. Unless your application \
                 locks each group itself, run `{}`",
                outbox_runtime::advice::Command::new("commit-order")
                    .arg("on")
                    .arg(name)
                    .because("order matters")
            );
            Finding::note(SUBJECT, advice)
        })
        .collect()
}
