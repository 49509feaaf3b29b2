//! Checks that `status` was never healthy while a message was overdue, and that `/readyz` soon
//! failed on a read-only database.

use std::collections::HashMap;

use super::{Findings, Traces, running_time};
use crate::history::{ChangeKind, HealthCheck, History, Span, split_source};

/// The campaign runs `status` with `--oldest-due-limit 2s`. The rest allows for rounding.
const OVERDUE_AFTER: i64 = 3_000_000;

/// Twice what docs/deploying/service.md says.
const UNREADY_WITHIN: i64 = 20_000_000;

pub(super) fn check(
    history: &History,
    traces: &HashMap<&str, Traces<'_>>,
    findings: &mut Findings,
) {
    let of_phase = traces.values().flat_map(|trace| waits(history, trace));
    let of_switchovers = history.switchovers.iter().map(|it| Span {
        outbox: it.outbox.clone(),
        from: it.committed_at,
        until: it.unsent_at,
    });
    let long_waits: Vec<_> =
        of_phase.chain(of_switchovers).filter(|it| it.until > it.from + OVERDUE_AFTER).collect();
    for status in &history.statuses {
        let is_overdue =
            |wait: &&Span| covers(wait, status) && status.from > wait.from + OVERDUE_AFTER;
        let overdue = long_waits.iter().find(is_overdue);
        count(findings, "status", status, overdue.map(|_| "_while_overdue"));
        if let Some(wait) = overdue.filter(|_| status.has_passed) {
            findings.false_healthy += 1;
            findings.example("false_healthy", describe(wait, status));
        }
    }
    for health in &history.readiness {
        let read_only = history.read_only.iter().find(|span| covers(span, health));
        count(findings, "readyz", health, read_only.map(|_| "_while_read_only"));
        if let Some(span) = read_only.filter(|_| health.has_passed)
            && running_time(history, span.from, health.from) > UNREADY_WITHIN
        {
            findings.false_ready += 1;
            findings.example("false_ready", describe(span, health));
        }
    }
}

/// The periods in which a message was certainly waiting. A failed attempt starts a new period,
/// because it may reset the message's age.
fn waits(history: &History, trace: &Traces<'_>) -> Vec<Span> {
    // A replay's copy has no commit time of its own.
    let booking = history.bookings.get(&trace.message.transaction);
    let mut since = booking.copied().filter(|_| trace.original.is_none());
    let outbox = split_source(&trace.message.message_id).0;
    let wait = |from, until| Span { outbox: outbox.to_owned(), from, until };
    let mut waits = Vec::new();
    for change in trace.changes.iter().filter(|it| it.kind != ChangeKind::Claimed) {
        waits.extend(since.map(|from| wait(from, change.at)));
        since = match change.kind {
            ChangeKind::Changed => since.and(Some(change.at)),
            ChangeKind::Redriven => Some(change.at),
            _ => None,
        };
    }
    waits.extend(since.map(|from| wait(from, i64::MAX)));
    waits
}

fn covers(span: &Span, health: &HealthCheck) -> bool {
    span.from <= health.from && health.until <= span.until && span.outbox == health.outbox
}

fn count(findings: &mut Findings, name: &str, health: &HealthCheck, circumstance: Option<&str>) {
    let answer = if health.has_passed { "passed" } else { "failed" };
    let figure = format!("{name}_{answer}{}", circumstance.unwrap_or_default());
    *findings.probes.entry(figure).or_default() += 1;
}

fn describe(span: &Span, health: &HealthCheck) -> String {
    let ms = (health.from - span.from) / 1000;
    format!("outbox {:?} passed at {}, after {ms} ms of trouble", health.outbox, health.from)
}
