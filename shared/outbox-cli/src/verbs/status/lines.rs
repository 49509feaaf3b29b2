//! A status as NDJSON. Every line has a destination's counts, so a reader needs only one shape.

use outbox_ops::{
    ALL_DESTINATIONS, Backlog, CUT_NOTES, DestinationRow, DestinationStatus, Problem, Status,
};
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct StatusLine<'a> {
    #[serde(flatten)]
    row: DestinationRow,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<&'a Problem>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<&'a Problem>,
}

/// A line for each destination that has messages or problems. Other problems, and notes on cut
/// lists, go on a line for `*`.
pub(super) fn of(status: &Status) -> Vec<StatusLine<'_>> {
    let rows = status.destinations.iter().cloned();
    let mut lines =
        rows.map(|row| StatusLine { row, problems: Vec::new(), notes: Vec::new() }).collect();
    for problem in &status.problems {
        let name = problem.destination.as_deref().unwrap_or(ALL_DESTINATIONS);
        line_for(name, &mut lines, status).problems.push(problem);
    }
    for note in status.notes.iter().filter(|note| CUT_NOTES.contains(&note.code.as_str())) {
        line_for(ALL_DESTINATIONS, &mut lines, status).notes.push(note);
    }
    lines
}

/// Finds the destination's line, or adds one whose counts are 0.
fn line_for<'a, 'b>(
    name: &str,
    lines: &'b mut Vec<StatusLine<'a>>,
    status: &Status,
) -> &'b mut StatusLine<'a> {
    let found = lines.iter().position(|line| line.row.counts.backlog.destination == name);
    let position = found.unwrap_or_else(|| {
        lines.push(StatusLine {
            row: empty_row(name, status),
            problems: Vec::new(),
            notes: Vec::new(),
        });
        lines.len() - 1
    });
    &mut lines[position]
}

fn empty_row(name: &str, status: &Status) -> DestinationRow {
    let mut paused = status.pauses.iter().map(|pause| pause.destination.as_str());
    let backlog = Backlog {
        destination: name.to_owned(),
        due: 0,
        retrying: 0,
        scheduled: 0,
        claimed: 0,
        dead: 0,
        oldest_due_seconds: 0.0,
        paused: paused.any(|paused| paused == name || paused == ALL_DESTINATIONS),
        breaker_open: status.breakers.iter().any(|open| open.destination == name),
        held_groups: 0,
        held: 0,
    };
    let counts = DestinationStatus {
        backlog,
        is_bounded: false,
        age_is_bounded: false,
        oldest_waiting_seconds: 0.0,
        held_group: None,
        dead_letters: Vec::new(),
    };
    DestinationRow { counts, is_unknown: false }
}
