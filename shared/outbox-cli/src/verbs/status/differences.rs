//! The note about relays that differ, for the status of all sources. That leaves other notes out,
//! but this one can mean lost messages.

use outbox_ops::Status;

use crate::all_sources::summary::Summary;

/// One line, however many sources have the note.
pub(super) fn notes(all: &Summary<Status>) -> String {
    let differs = |it: &Status| it.notes.iter().any(|note| note.code == "relays_differ");
    let line = all.line_where("relays have different settings", differs);
    line.map_or_default(|line| format!("note: {line}; --source NAME shows more\n"))
}
