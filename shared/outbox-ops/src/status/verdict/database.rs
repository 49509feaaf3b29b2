//! Problems of the database itself.

use std::fmt::Display;

use outbox_runtime::advice::migrate_as_owner;
use outbox_store::{HiddenRows, Login, SCHEMA_VERSION};

use super::{Facts, exceeds};
use crate::bookmark::BookmarkTrouble;
use crate::next_step::NextStep;
use crate::repairs::{hidden_rows, lost_ids, lost_rights};
use crate::status::code::Code;
use crate::status::database::DatabaseStatus;
use crate::status::problem::Problem;
use crate::status::problem::ProblemSeverity::{Critical, Warning};
use crate::words::age_in_words;

/// An outbox is vacuumed every few minutes. A transaction that holds that back for an hour lets the
/// table grow.
const TRANSACTION_LIMIT_SECONDS: f64 = 3_600.0;

/// An unused replication slot is a problem once it holds vacuum back by this many transactions.
const SLOT_LIMIT_TRANSACTIONS: i32 = 1_000_000;

/// More dead row versions than this, and than live rows, mean that vacuum is behind.
const DEAD_ROWS_LIMIT: i64 = 100_000;

/// All problems but that of [`stops_relays`].
pub(super) fn problems(facts: &Facts) -> Vec<Problem> {
    let database = &facts.database;
    let ids = lost_ids(&facts.repairs).map(|(lost, statements)| {
        Problem::new(Critical, Code::IdsBehind, "Ids are behind after a copy", lost)
            .advise(NextStep::run(format!("{}; or {statements}", migrate_as_owner())))
    });
    let stopping = stops_relays(facts);
    let rights = rights_missing(facts).filter(|rights| Some(rights) != stopping.as_ref());
    let problems = [
        row_security(&facts.hidden_rows),
        bookmark(facts),
        rights,
        ids,
        open_transaction(database),
        prepared_transaction(database),
        replication_slot(database),
    ];
    problems.into_iter().flatten().collect()
}

/// The problem of a database on which no relay can work.
pub(super) fn stops_relays(facts: &Facts) -> Option<Problem> {
    if facts.database.takes_writes {
        let relay = Login::Relay.group();
        let has_lost = facts.repairs.rights.iter().any(|repair| repair.of == relay);
        return rights_missing(facts).filter(|_| has_lost);
    }
    let text = "the database is read-only or a replica, so nothing can be sent or purged";
    let next =
        "set OUTBOX_DATABASE_URL to the primary, or check SHOW default_transaction_read_only";
    Some(Problem::new(Critical, Code::ReadOnly, "Database is read-only", text).advise(next))
}

fn rights_missing(facts: &Facts) -> Option<Problem> {
    let lost = lost_rights(&facts.repairs)?;
    Some(
        Problem::new(Critical, Code::RightsMissing, "Roles have lost rights", lost)
            .advise(NextStep::run(migrate_as_owner())),
    )
}

/// Only what hides messages, pauses or runs from a relay or an operator. `outbox doctor` reports
/// the rest.
fn row_security(hidden: &[HiddenRows]) -> Option<Problem> {
    let matters = |of: &&HiddenRows| {
        ["message", "destination", "run"].contains(&&*of.table) && (of.is_login || !of.is_owner)
    };
    let (text, statements) = hidden_rows(&hidden.iter().filter(matters).collect::<Vec<_>>())?;
    let text = format!("{text}, so messages may wait unseen");
    Some(
        Problem::new(Critical, Code::RowsHidden, "Row security hides rows", text)
            .advise(NextStep::run(statements)),
    )
}

fn bookmark(facts: &Facts) -> Option<Problem> {
    let trouble = facts.bookmark.as_ref()?;
    let wrong =
        || Problem::new(Critical, Code::BookmarkWrong, "Bookmark hides messages", trouble.text());
    let problem = match trouble {
        BookmarkTrouble::Hides { first_id, .. } => {
            Problem { message_id: Some(*first_id), ..wrong() }
        }
        BookmarkTrouble::Unreadable => wrong(),
        BookmarkTrouble::CheckTimedOut | BookmarkTrouble::CheckFailed(_) => {
            Problem::new(Warning, Code::TableUnchecked, "Could not check the table", trouble.text())
        }
    };
    Some(problem.advise(trouble.cure(&facts.schema)))
}

fn open_transaction(database: &DatabaseStatus) -> Option<Problem> {
    let open = database.oldest_transaction.as_ref()?;
    let state = open.state.as_deref().unwrap_or("in an unknown state");
    let application = match open.application_name.as_deref() {
        None | Some("") => "an unnamed application",
        Some(name) => name,
    };
    let age = age_in_words(open.age_seconds);
    let pid = open.pid;
    exceeds(open.age_seconds, TRANSACTION_LIMIT_SECONDS).then(|| {
        let text = format!(
            "a transaction has been open for {age} ({application}, {state}), which keeps vacuum \
             from removing old rows"
        );
        Problem::new(Warning, Code::OldTransaction, "Old transaction blocks vacuum", text)
            .advise(end_session(pid))
    })
}

fn prepared_transaction(database: &DatabaseStatus) -> Option<Problem> {
    let prepared = database.prepared_transaction.as_ref()?;
    exceeds(prepared.age_seconds, TRANSACTION_LIMIT_SECONDS).then(|| {
        let name = &prepared.name;
        let age = age_in_words(prepared.age_seconds);
        let text = format!("the transaction {name} was prepared {age} ago and never ended");
        let title = "Prepared transaction blocks vacuum";
        Problem::new(Warning, Code::OldPreparedTransaction, title, text).advise(end_prepared(name))
    })
}

pub(super) fn end_session(pid: impl Display) -> NextStep {
    let words = "end it in that application. If its work may be lost, roll it back";
    NextStep::new(words, format!("SELECT pg_terminate_backend({pid})"))
}

pub(super) fn end_prepared(name: &str) -> String {
    let name = name.replace('\'', "''");
    format!("COMMIT PREPARED or ROLLBACK PREPARED '{name}', whichever its coordinator decided")
}

fn replication_slot(database: &DatabaseStatus) -> Option<Problem> {
    let slot = database.replication_slot.as_ref()?;
    let name = &slot.name;
    let n = slot.age_transactions;
    (!slot.in_use && n > SLOT_LIMIT_TRANSACTIONS).then(|| {
        let text =
            format!("the unused replication slot {name} holds back vacuum by {n} transactions");
        Problem::new(Warning, Code::UnusedSlot, "Unused replication slot blocks vacuum", text)
            .advise(NextStep::new(
                "start its consumer. If nothing will read the slot again, drop it",
                format!("SELECT pg_drop_replication_slot('{name}')"),
            ))
    })
}

pub(super) fn notes(Facts { database, owner, schema, .. }: &Facts) -> Vec<Problem> {
    let mut notes = Vec::new();
    let DatabaseStatus { hidden_sessions, storage, schema_version, .. } = database;
    if *hidden_sessions > 0 {
        let sessions = if *hidden_sessions == 1 { "session" } else { "sessions" };
        let text = format!(
            "the schema's owner can't see {hidden_sessions} {sessions}, so status may miss a long \
             transaction"
        );
        let note = Problem::note("hidden_sessions", text);
        notes.push(match owner {
            Some(owner) => note.advise(NextStep::new(
                "as a database administrator",
                format!("GRANT pg_read_all_stats TO {owner}"),
            )),
            None => note,
        });
    }

    if storage.dead_rows > DEAD_ROWS_LIMIT.max(storage.live_rows) {
        let n_dead = storage.dead_rows;
        notes.push(
            Problem::note(
                "dead_row_versions",
                format!("vacuum is falling behind: {n_dead} dead row versions"),
            )
            .advise(NextStep::new(
                "end any old transactions, then",
                format!("VACUUM {schema}.message"),
            )),
        );
    }

    if *schema_version > SCHEMA_VERSION {
        let text = format!(
            "the schema (version {schema_version}) is newer than this program (version \
             {SCHEMA_VERSION}): upgrade the program"
        );
        notes.push(Problem::note("newer_schema", text));
    }
    notes
}
