//! The notes about relays or purges that differ, for the status of all sources. That leaves other
//! notes out, but these can mean lost messages.

use outbox_ops::Status;

use crate::all_sources::summary::Summary;

/// Each note's code, and how its line starts.
const NOTES: [(&str, &str); 2] = [
    ("relays_differ", "relays have different settings"),
    ("purge_waiting", "a purge without an archive setting waits"),
];

/// One line for each kind of note, however many sources have it.
pub(super) fn notes(all: &Summary<Status>) -> String {
    let line = |(code, start): (&str, &str)| {
        let line = all.line_where(start, |it| it.notes.iter().any(|note| note.code == code))?;
        Some(format!("note: {line}; --source NAME shows more\n"))
    };
    NOTES.into_iter().filter_map(line).collect()
}
