//! Problems of producers, which no waiting message shows.

use super::database::{end_prepared, end_session};
use super::{Facts, exceeds};
use crate::locks::{Blocker, TableLock};
use crate::next_step::NextStep;
use crate::repairs::cached_ids;
use crate::status::code::Code;
use crate::status::problem::Problem;
use crate::status::problem::ProblemSeverity::{Critical, Warning};
use crate::status::producers::BlockedProducers;
use crate::words::age_in_words;

/// A user's request usually waits with the producer, so this is far below the limit for a message.
const BLOCKED_LIMIT_SECONDS: f64 = 30.0;

pub(super) fn problems(facts: &Facts, limit: f64) -> impl Iterator<Item = Problem> {
    let limit = limit.min(BLOCKED_LIMIT_SECONDS);
    let long = facts
        .blocked_producers
        .iter()
        .filter(move |of| is_long(of.waited_seconds, of.open_seconds, limit));
    // Ending another lock helps only after the first has ended.
    let locked = facts.table_locks.iter().find_map(|lock| table_locked(lock, facts, limit));
    locked.into_iter().chain(long.map(blocked)).chain(ids_cached(facts))
}

/// Producers with a timeout give up and try again, so none of them waits long. The blocker's age
/// shows that case.
fn is_long(waited_seconds: f64, open_seconds: Option<f64>, limit: f64) -> bool {
    exceeds(waited_seconds.max(open_seconds.unwrap_or_default()), limit)
}

fn blocked(of: &BlockedProducers) -> Problem {
    let BlockedProducers { destination, n_producers, .. } = of;
    let (blocker, next) = who_and_cure(&of.blocker);
    let producers = if *n_producers == 1 { "producer waits" } else { "producers wait" };
    let text =
        format!("{destination}: {n_producers} {producers} for commit order, blocked by {blocker}");
    Problem::new(Critical, Code::ProducersBlocked, "Commit order blocks producers", text)
        .about(destination)
        .showing(ages(of.waited_seconds, of.open_seconds))
        .advise(next)
}

/// It is a problem even if no producer waits at this moment, because the next one will.
fn table_locked(lock: &TableLock, facts: &Facts, limit: f64) -> Option<Problem> {
    let owner = lock.owner.as_ref().filter(|_| blocks_producers(lock))?;
    // This login may not see the ages of other sessions, but the schema's owner may.
    let oldest = facts.database.oldest_transaction.as_ref();
    let oldest =
        oldest.filter(|it| matches!(owner, Blocker::Session { pid, .. } if *pid == it.pid));
    let open_seconds = lock.open_seconds.or(oldest.map(|it| it.age_seconds));
    if !is_long(lock.waited_seconds, open_seconds, limit) {
        return None;
    }

    let (blocker, next) = who_and_cure(owner);
    let text = format!("nobody can write to {}: {blocker} {}", lock.relation, lock.state());
    let waiting = match lock.n_waiting {
        0 => None,
        1 => Some("1 session waits".to_owned()),
        n_waiting => Some(format!("{n_waiting} sessions wait")),
    };
    let problem =
        Problem::new(Critical, Code::ProducersBlocked, "A table lock blocks producers", text);
    Some(problem.showing(waiting).showing(ages(lock.waited_seconds, open_seconds)).advise(next))
}

fn blocks_producers(lock: &TableLock) -> bool {
    match lock.name.as_str() {
        // Status has just read the table, so a lock that blocks reads is new. A long VACUUM takes
        // one for a moment. If such a lock stays, the next status times out and names it.
        "message" => !lock.blocks_reads(),
        "message_id_seq" => true,
        // Producers write there only during a long transaction.
        "late_message" => lock.n_waiting > 0,
        _ => false,
    }
}

/// Names the transaction, and says how to end it.
fn who_and_cure(blocker: &Blocker) -> (String, NextStep) {
    match blocker {
        Blocker::Prepared(name) => {
            (format!("the prepared transaction {name}"), end_prepared(name).into())
        }
        Blocker::Session { pid, login, application_name } => (
            format!(
                "the transaction of pid {pid} ({}, login {})",
                application_name.as_deref().unwrap_or("an unnamed application"),
                login.as_deref().unwrap_or("unknown")
            ),
            end_session(pid),
        ),
    }
}

fn ages(waited_seconds: f64, open_seconds: Option<f64>) -> impl Iterator<Item = String> {
    let waited = format!("longest wait {}", age_in_words(waited_seconds));
    let open = open_seconds.map(|age| format!("transaction open for {}", age_in_words(age)));
    (waited_seconds > 0.0).then_some(waited).into_iter().chain(open)
}

fn ids_cached(facts: &Facts) -> Option<Problem> {
    (facts.cached_ids > 1).then(|| {
        let (text, statement) = cached_ids(facts.cached_ids, &facts.schema);
        Problem::new(Warning, Code::IdsCached, "Cached ids break the order of groups", text)
            .advise(NextStep::new("as the schema's owner", statement))
    })
}

#[cfg(test)]
mod tests {
    use super::super::OLDEST_DUE_LIMIT_SECONDS;
    use super::super::tests::healthy;
    use super::*;

    #[test]
    fn a_blocked_producer_is_a_problem_once_its_wait_or_its_blocker_exceeds_30_seconds() {
        for (waited_seconds, open_seconds, n_problems) in
            [(29.0, None, 0), (1.0, Some(29.0), 0), (31.0, None, 1), (1.0, Some(31.0), 1)]
        {
            let blocked_producers = vec![BlockedProducers {
                destination: "orders".to_owned(),
                n_producers: 1,
                waited_seconds,
                blocker: Blocker::Prepared("tx-7".to_owned()),
                open_seconds,
            }];
            let facts = Facts { blocked_producers, ..healthy() };
            assert_eq!(problems(&facts, OLDEST_DUE_LIMIT_SECONDS).count(), n_problems, "{facts:?}");
        }
    }

    #[test]
    fn a_table_lock_is_a_problem_after_30_seconds_if_it_blocks_producers() {
        for (name, mode, n_waiting, waited_seconds, open_seconds, n_problems) in [
            ("message", "ShareLock", 1, 29.0, Some(29.0), 0),
            ("message", "ShareLock", 1, 31.0, None, 1),
            ("message", "ShareLock", 0, 0.0, Some(31.0), 1),
            ("message", "AccessExclusiveLock", 1, 0.1, Some(600.0), 0),
            ("message_id_seq", "ShareRowExclusiveLock", 0, 0.0, Some(31.0), 1),
            ("late_message", "ShareLock", 0, 0.0, Some(31.0), 0),
            ("late_message", "ShareLock", 1, 1.0, Some(31.0), 1),
            ("inbox", "ShareLock", 1, 31.0, Some(31.0), 0),
        ] {
            let table_locks = vec![TableLock {
                relation: format!("outbox.{name}"),
                name: name.to_owned(),
                mode: mode.to_owned(),
                waits_for: Vec::new(),
                n_waiting,
                waited_seconds,
                owner: Some(Blocker::Prepared("tx-7".to_owned())),
                open_seconds,
            }];
            let facts = Facts { table_locks, ..healthy() };
            assert_eq!(problems(&facts, OLDEST_DUE_LIMIT_SECONDS).count(), n_problems, "{facts:?}");
        }
    }
}
