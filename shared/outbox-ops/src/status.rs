//! Status: the backlog, the latest runs, the state of the database, and whether an operator must
//! act.
//!
//! This file gathers the facts. `status/verdict.rs` judges them, without I/O.

pub(crate) mod backlog;
pub(crate) mod code;
pub(crate) mod counted;
pub(crate) mod database;
pub(crate) mod failing;
pub(crate) mod inbox;
pub(crate) mod problem;
pub(crate) mod producers;
mod refusals;
mod relay_settings;
pub(crate) mod states;
mod unfinished;
pub(crate) mod verdict;
pub(crate) mod waits;

use std::time::Duration;

use code::Code;
use counted::Counted;
use failing::FailingCount;
use inbox::InboxSize;
use outbox_store::statement::sql;
use outbox_store::{DoorbellState, LastRuns, RefusedTarget, Store};
use problem::Problem;
use producers::BlockedProducers;
use refusals::Refusal;
use serde::{Deserialize, Serialize};
use unfinished::Unfinished;
use verdict::{Facts, OLDEST_DUE_LIMIT_SECONDS};
use waits::Wait;

use crate::age::Age;
use crate::bookmark::BookmarkTrouble;
use crate::dead::DeadCount;
use crate::destinations::known_destinations;
use crate::failure::VerbError;
use crate::locks::TableLock;
use crate::status::counted::DestinationStatus;
use crate::status::database::{DatabaseStatus, database_status};
use crate::status::states::{ActivePause, OpenBreaker, destination_states};
use crate::words::schema_in_sql;

/// The options of `status`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
pub struct StatusOptions {
    /// Report messages due or failing for longer than this, such as 90s (default: 5m)
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "args", arg(long, value_name = "AGE"))]
    pub oldest_due_limit: Option<Age>,
}

impl StatusOptions {
    fn limit_seconds(self) -> f64 {
        self.oldest_due_limit
            .map_or(OLDEST_DUE_LIMIT_SECONDS, |limit| limit.duration().as_secs_f64())
    }
}

/// What an operator sees on one screen.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Status {
    /// Whether there are no problems.
    pub healthy: bool,
    /// What needs a person: one problem for each cause, the worst first.
    pub problems: Vec<Problem>,
    /// What is worth knowing, but needs nobody.
    pub notes: Vec<Problem>,
    /// Messages whose time has come, including those that a pause or their group holds back.
    pub due: i64,
    /// Messages that failed and wait for their next attempt.
    pub retrying: i64,
    /// Messages that are scheduled for later, and have not failed.
    pub scheduled: i64,
    /// Messages that a relay holds.
    pub claimed: i64,
    /// Messages that were given up, and wait for an operator.
    pub dead: i64,
    /// How long the oldest due message has been due, in seconds.
    pub oldest_due_seconds: f64,
    /// Message groups that wait behind a dead message.
    pub held_groups: i64,
    /// Messages in those groups. They also count as due, retrying or scheduled.
    pub held: i64,
    /// The dead ones by destination and code, the latest cause first. If they add up to less than
    /// `dead`, a note says so.
    pub dead_letters: Vec<DeadCount>,
    /// The destinations that have unfinished or dead messages, by name.
    pub destinations: Vec<DestinationRow>,
    /// The pauses, also of destinations without messages. `*` pauses all.
    pub pauses: Vec<ActivePause>,
    /// The open circuit breakers.
    pub breakers: Vec<OpenBreaker>,
    /// The targets that destinations have lately refused.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused_targets: Vec<RefusedTarget>,
    /// The latest run of the relay and of the purge.
    pub last_runs: LastRuns,
    /// The state of the database.
    pub database: DatabaseStatus,
    /// The inbox's size, unless it is unused or locked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inbox: Option<InboxSize>,
    /// The messages that are failing in this database's consumers, each consumer's worst first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing: Vec<FailingCount>,
    /// Whether consumers use this database, but it has no message and no relay has run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_only_consumers: bool,
}

/// A destination that has unfinished or dead messages.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct DestinationRow {
    /// Its counts.
    #[serde(flatten)]
    pub counts: DestinationStatus,
    /// Whether no relay has it in its settings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unknown: bool,
}

/// Gathers the facts and judges them. It does a limited amount of work however long the backlog is,
/// except that it compares a bookmark with the table. That has a time limit.
pub async fn status(store: &Store, options: StatusOptions) -> Result<Status, VerbError> {
    store.check_version().await?;
    // The check comes before the counts. Otherwise a relay could drop a wrong bookmark in between,
    // and wrong counts would pass.
    let bookmark = BookmarkTrouble::find(store).await;
    let mut facts = gather(store, bookmark, options).await?;

    let inbox = InboxSize::find(store).await?;
    let limit = Duration::from_secs_f64(options.limit_seconds());
    let failing = FailingCount::find(store, limit).await?;
    facts.has_only_consumers = (inbox.is_some() || failing.is_some())
        && facts.last_runs.relay.is_none()
        && facts.hidden_rows.is_empty()
        && !store.guarded::<bool>(sql!("status/has_messages.sql")).await?;
    facts.failing = failing.unwrap_or_default();

    let mut status = Status::new(facts, options);
    status.notes.extend(relay_settings::note(store).await?);
    Ok(Status { inbox, ..status })
}

/// The status from which `show` and `doctor` take their causes. It skips the consumers and the slow
/// check of the bookmark, so it can't prove health.
pub(crate) async fn causes(store: &Store) -> Result<Status, outbox_store::Error> {
    let options = StatusOptions::default();
    Ok(Status::new(gather(store, None, options).await?, options))
}

async fn gather(
    store: &Store,
    bookmark: Option<BookmarkTrouble>,
    options: StatusOptions,
) -> Result<Facts, outbox_store::Error> {
    let database = database_status(store).await?;
    let last_runs = store.last_runs().await?;
    let states = destination_states(store).await?;
    let counted = match bookmark {
        Some(BookmarkTrouble::Unreadable) => Counted::default(),
        _ => Counted::count(store).await?,
    };

    let stuck = verdict::need_explaining(&counted.destinations, options.limit_seconds());
    let has_failed =
        !states.breakers.is_empty() || counted.failures.values().any(|of| !of.is_empty());
    let targets =
        if has_failed { known_destinations(store).await?.destinations } else { Vec::new() };
    // If this lookup fails, an unrecorded destination still gets its note.
    let is_relay_listening = !counted.unrecorded.is_empty()
        && matches!(store.doorbell_state().await, Ok(DoorbellState::Armed));

    let owner = match database.hidden_sessions {
        0 => None,
        _ => Some(store.query(sql!("status/schema_owner.sql")).await?),
    };

    let (last_run, limit) = (last_runs.relay.as_ref(), options.limit_seconds());
    let mut unknown = verdict::unknown::find(&counted, last_run, is_relay_listening, limit);
    // A refusal explains better why no relay has recorded or tried a destination.
    let refusals = Refusal::find(store).await?;
    unknown.retain(|name| refusals.iter().all(|it| it.refused.destination != *name));
    Ok(Facts {
        waits: Wait::of(store, &stuck).await?,
        unknown,
        unrecorded: counted.unrecorded,
        destinations: counted.destinations,
        first_dead: counted.first_dead,
        failures: counted.failures,
        targets,
        pauses: states.pauses,
        breakers: states.breakers,
        refusals,
        last_runs,
        database,
        owner,
        repairs: store.repairs().await?,
        hidden_rows: store.hidden_rows().await?,
        blocked_producers: BlockedProducers::find(store).await?,
        table_locks: TableLock::find(store).await?,
        cached_ids: store.query(sql!("status/cached_ids.sql")).await?,
        bookmark,
        unfinished: Unfinished::find(store).await?,
        failing: Vec::new(),
        has_only_consumers: false,
        schema: schema_in_sql(store.schema()),
    })
}

impl Status {
    /// Whether the table may have waiting messages that the counts leave out, even if all counts
    /// are 0.
    pub fn may_miss_messages(&self) -> bool {
        // The console has the same list.
        let in_doubt = [Code::RowsHidden, Code::BookmarkWrong, Code::TableUnchecked];
        self.problems.iter().filter_map(Problem::kind).any(|code| in_doubt.contains(&code))
    }

    fn new(facts: Facts, options: StatusOptions) -> Self {
        let problems = verdict::problems(&facts, options.limit_seconds());
        let notes = verdict::notes(&facts, &problems, options.limit_seconds());
        let of = &facts.destinations;
        let sum = |count: fn(&DestinationStatus) -> i64| of.iter().map(count).sum::<i64>();
        let mut dead_letters: Vec<_> = of.iter().flat_map(|of| of.dead_letters.clone()).collect();
        counted::latest_first(&mut dead_letters, &facts.first_dead);
        let row = |counts: DestinationStatus| DestinationRow {
            is_unknown: facts.unknown.contains(&counts.backlog.destination),
            counts,
        };

        Self {
            healthy: problems.is_empty(),
            problems,
            notes,
            due: sum(|of| of.backlog.due),
            retrying: sum(|of| of.backlog.retrying),
            scheduled: sum(|of| of.backlog.scheduled),
            claimed: sum(|of| of.backlog.claimed),
            dead: sum(|of| of.backlog.dead),
            oldest_due_seconds: of
                .iter()
                .map(|of| of.backlog.oldest_due_seconds)
                .fold(0.0, f64::max),
            held_groups: sum(|of| of.backlog.held_groups),
            held: sum(|of| of.backlog.held),
            dead_letters,
            destinations: facts.destinations.into_iter().map(row).collect(),
            pauses: facts.pauses,
            breakers: facts.breakers,
            refused_targets: facts.refusals.into_iter().map(|it| it.refused).collect(),
            last_runs: facts.last_runs,
            database: facts.database,
            inbox: None,
            failing: facts.failing,
            has_only_consumers: facts.has_only_consumers,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::verdict::tests::{destination, healthy};
    use super::*;

    #[test]
    fn the_counts_are_summed_and_the_oldest_age_is_the_greatest() {
        let of = |name: &str, due: i64, age: f64| {
            let mut of = destination(name);
            of.backlog.due = due;
            of.backlog.retrying = 5;
            of.backlog.scheduled = 2;
            of.backlog.claimed = 1;
            of.backlog.oldest_due_seconds = age;
            of
        };
        let facts = Facts { destinations: vec![of("a", 3, 1.5), of("b", 4, 0.5)], ..healthy() };
        let status = Status::new(facts, StatusOptions::default());
        let Status { due, retrying, scheduled, claimed, dead, .. } = status;
        assert_eq!((due, retrying, scheduled, claimed, dead), (7, 10, 4, 2, 0));
        assert!((status.oldest_due_seconds - 1.5).abs() < f64::EPSILON);
    }

    #[test]
    fn status_is_unhealthy_with_dead_or_overdue_messages_held_groups_or_open_breakers() {
        let with = |change: fn(&mut DestinationStatus)| {
            let mut of = destination("a");
            of.backlog.due = 3;
            change(&mut of);
            Facts { destinations: vec![destination("b"), of], ..healthy() }
        };
        for (facts, is_healthy) in [
            (healthy(), true),
            (with(|of| of.backlog.oldest_due_seconds = 300.0), true),
            (with(|of| of.backlog.oldest_due_seconds = 300.1), false),
            (with(|of| of.backlog.dead = 1), false),
            (with(|of| (of.backlog.held_groups, of.backlog.held) = (1, 3)), false),
            (with(|of| of.backlog.breaker_open = true), false),
        ] {
            let status = Status::new(facts, StatusOptions::default());
            assert_eq!(status.healthy, is_healthy, "{status:?}");
        }
    }

    #[test]
    fn problems_of_one_kind_share_their_advice_unless_their_cure_differs() {
        let dead = |name: &str, code: &str| {
            let mut of = destination(name);
            of.backlog.dead = 1;
            of.dead_letters = vec![DeadCount {
                destination: name.to_owned(),
                code: Some(code.to_owned()),
                messages: 1,
                oldest_dead_seconds: 1.0,
            }];
            of
        };
        let destinations = vec![
            destination("unknown-1"),
            destination("unknown-2"),
            dead("a", "timeout"),
            dead("b", "timeout"),
            dead("c", "no_route"),
        ];
        let unknown = vec!["unknown-1".to_owned(), "unknown-2".to_owned()];
        let facts = Facts { destinations, unknown, ..healthy() };
        let status = Status::new(facts, StatusOptions::default());
        let steps = status.problems.iter().filter_map(|of| of.next_step.clone());
        let shared: Vec<_> = steps.map(|step| step.for_any().to_string()).collect();
        assert!(shared[2].contains("--destination DESTINATION --code timeout"), "{shared:?}");
        assert_eq!(shared[0], shared[1]);
        assert_eq!(shared[2], shared[3]);
        assert_ne!(shared[3], shared[4]);
        let marked: Vec<_> = status.destinations.iter().map(|row| row.is_unknown).collect();
        assert_eq!(marked, [true, true, false, false, false]);
    }

    #[test]
    fn the_overdue_limit_is_configurable() {
        let mut of = destination("a");
        of.backlog.oldest_due_seconds = 200.0;
        let facts = Facts { destinations: vec![of], ..healthy() };
        for (limit, is_healthy) in [("3m", false), ("200s", true), ("1h", true)] {
            let options = StatusOptions { oldest_due_limit: Some(limit.parse().unwrap()) };
            assert_eq!(Status::new(facts.clone(), options).healthy, is_healthy, "{limit}");
        }
    }
}
