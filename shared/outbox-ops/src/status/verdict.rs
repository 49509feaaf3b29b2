//! The verdict: one problem for each cause, the worst first. Pure: no SQL, no clock.
//!
//! An overdue age is a symptom, and is shown under its cause. It is never healthy while a message
//! is overdue.

mod consumers;
mod database;
mod dead;
mod destinations;
mod failures;
mod overdue;
mod producers;
mod rank;
mod refused;
mod runs;
mod unfinished;
pub(super) mod unknown;
mod waiting;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

pub use destinations::unknown_destination;
use outbox_runtime::advice::Command;
use outbox_store::{HiddenRows, LastRuns, NotSentReason, Repairs};

use super::counted::FirstDead;
use super::failing::FailingCount;
use super::problem::Problem;
use super::producers::BlockedProducers;
use super::refusals::Refusal;
use super::unfinished::Unfinished;
use super::waits::Wait;
use crate::bookmark::BookmarkTrouble;
use crate::destinations::KnownDestination;
use crate::locks::TableLock;
use crate::next_step::NextStep;
use crate::status::counted::DestinationStatus;
use crate::status::database::DatabaseStatus;
use crate::status::states::{ActivePause, OpenBreaker};

/// A due message is usually sent within seconds. A wait of minutes means that no relay runs, or
/// that the target refuses it.
pub(crate) const OLDEST_DUE_LIMIT_SECONDS: f64 = 300.0;

/// The codes of the notes that say that a count or a list is incomplete.
pub const CUT_NOTES: [&str; 5] = [
    "bounded",
    "more_unknown_destinations",
    "more_pauses_or_breakers",
    "more_dead_codes",
    "more_failures",
];

/// The `LIMIT` of `destination_states.sql`.
const MOST_STATES: usize = 1_000;

/// What was found, by the database's clock.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    /// The destinations that have unfinished or dead messages, by name.
    pub(super) destinations: Vec<DestinationStatus>,
    /// Those that no relay has in its settings.
    pub(super) unknown: Vec<String>,
    /// Those that no relay has recorded among its destinations.
    pub(super) unrecorded: Vec<String>,
    /// A dead message for each destination and code.
    pub(super) first_dead: BTreeMap<String, Vec<FirstDead>>,
    /// By destination and code, the first waiting message that has failed with it.
    pub(super) failures: BTreeMap<String, BTreeMap<String, i64>>,
    /// The destinations in the relays' settings. It is empty unless something has failed.
    pub(super) targets: Vec<KnownDestination>,
    /// What messages wait for, at the destinations that [`need_explaining`].
    pub(super) waits: Vec<Wait>,
    /// The pauses, including those of destinations without messages. `*` pauses all.
    pub(super) pauses: Vec<ActivePause>,
    /// The open circuit breakers.
    pub(super) breakers: Vec<OpenBreaker>,
    /// The relays' targets that destinations have lately refused.
    pub(super) refusals: Vec<Refusal>,
    /// The latest run of the relay and of the purge.
    pub(super) last_runs: LastRuns,
    /// The state of the database.
    pub(super) database: DatabaseStatus,
    /// The schema's owner, quoted where SQL needs it. It is read only if sessions are hidden.
    pub(super) owner: Option<String>,
    /// What a restore or a copy has lost.
    pub(super) repairs: Repairs,
    /// The tables whose rows row security hides.
    pub(super) hidden_rows: Vec<HiddenRows>,
    /// The producers that wait for commit order.
    pub(super) blocked_producers: Vec<BlockedProducers>,
    /// The locks that block writes to one of the schema's tables.
    pub(super) table_locks: Vec<TableLock>,
    /// How many message ids each session reserves.
    pub(super) cached_ids: i64,
    /// Set if the bookmark hides messages, or may.
    pub(super) bookmark: Option<BookmarkTrouble>,
    /// The operators' work that has not reached its end.
    pub(super) unfinished: Unfinished,
    /// The messages that are failing in consumers.
    pub(super) failing: Vec<FailingCount>,
    /// Whether the database is only a consumer's, and needs no relay.
    pub(super) has_only_consumers: bool,
    /// The outbox's schema, quoted where SQL needs it.
    pub(super) schema: String,
}

impl Facts {
    fn pause_of(&self, name: &str) -> Option<&ActivePause> {
        self.pauses.iter().find(|pause| pause.destination == name)
    }

    fn has_listed_breaker(&self, name: &str) -> bool {
        self.breakers.iter().any(|open| open.destination == name)
    }

    fn wait(&self, of: &DestinationStatus, reason: NotSentReason) -> Option<&Wait> {
        let name = &of.backlog.destination;
        self.waits.iter().find(|wait| wait.reason == reason && wait.destination == *name)
    }
}

/// The destinations for which the verdict needs to know what their messages wait for.
pub(super) fn need_explaining(destinations: &[DestinationStatus], limit: f64) -> Vec<&str> {
    let stuck = destinations.iter().filter(|DestinationStatus { backlog, is_bounded, .. }| {
        let may_hold = backlog.held > 0 || (*is_bounded && backlog.held_groups > 0);
        may_hold || exceeds(backlog.oldest_due_seconds, limit)
    });
    stuck.map(|of| of.backlog.destination.as_str()).collect()
}

/// Returns the problems, the worst first.
pub(super) fn problems(facts: &Facts, limit: f64) -> Vec<Problem> {
    let mut problems = database::problems(facts);
    problems.extend(refused::problems(facts));
    problems.extend(runs::connections_not_renewed(facts));
    problems.extend(producers::problems(facts, limit));
    problems.extend(runs::purge_failed(facts));
    problems.extend(destinations::problems(facts, limit));
    problems.extend(facts.destinations.iter().flat_map(|of| dead::problems(of, facts)));
    problems.extend(overdue::problems(facts, limit));
    failures::add_lasting(&mut problems, facts);
    problems.extend(consumers::problems(facts, limit));
    problems.extend(facts.unfinished.findings().filter(|it| it.severity.is_some()));
    rank::ranked(problems, facts)
}

/// Returns what is worth knowing, unless one of these problems says it already.
pub(super) fn notes(facts: &Facts, problems: &[Problem], limit: f64) -> Vec<Problem> {
    let mut notes = runs::notes(facts);
    notes.extend(failures::note(facts));
    notes.extend(database::notes(facts));
    notes.extend(what_is_cut(facts));
    notes.retain(|note| problems.iter().all(|problem| problem.code != note.code));
    notes.extend(consumers::notes(facts, limit));
    notes.extend(refused::notes(facts));
    notes.extend(unknown::notes(facts));
    notes.extend(facts.unfinished.findings().filter(|it| it.severity.is_none()));
    notes
}

/// Whether an age is over its limit. NaN counts as over, because it doesn't show that all is well.
fn exceeds(age: f64, limit: f64) -> bool {
    !matches!(age.partial_cmp(&limit), Some(Ordering::Less | Ordering::Equal))
}

fn what_is_cut(facts: &Facts) -> Vec<Problem> {
    let [bounded, more_unknown, more_states, more_codes, _] = CUT_NOTES;
    let schema = &facts.schema;
    let mut notes = Vec::new();

    if facts.last_runs.relay.as_ref().is_some_and(unknown::names_ten) {
        let text = "there may be more unknown destinations, because a run records only ten";
        let doctor = Command::new("doctor").option("as", "relay");
        let next = NextStep::new("list them all, with the relay's settings", doctor);
        notes.push(Problem::note(more_unknown, text).advise(next));
    }

    let paused = facts.pauses.iter().map(|pause| &pause.destination);
    let open = facts.breakers.iter().map(|breaker| &breaker.destination);
    if paused.chain(open).collect::<BTreeSet<_>>().len() >= MOST_STATES {
        let text = format!("only the first {MOST_STATES} pauses and open breakers are listed");
        let next = NextStep::run(format!("SELECT * FROM {schema}.destination"));
        notes.push(Problem::note(more_states, text).advise(next));
    }

    if facts.destinations.iter().any(|of| of.is_bounded) {
        let text = format!("a + means \"at least\"; the view {schema}.backlog has exact counts");
        notes.push(Problem::note(bounded, text));
    }

    if facts.destinations.iter().any(dead::are_codes_cut) {
        let text = format!(
            "only the newest dead messages were counted by code; the view {schema}.dead_letter has all"
        );
        notes.push(Problem::note(more_codes, text));
    }
    notes
}

#[cfg(test)]
pub(super) mod tests;
