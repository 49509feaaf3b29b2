//! The verdict: what of the facts is a problem, and what to do next. Pure: no SQL, no clock.
//!
//! It is never healthy while a message has been due for longer than the limit, whatever else is the case.

use std::cmp::Ordering;

use outbox_store::{
    ALL_DESTINATIONS, ActivePause, Backlog, DatabaseStatus, DeadCount, DestinationStatus,
    HiddenRows, LastRun, LastRuns, OpenBreaker, Repairs, SCHEMA_VERSION,
};
use serde::{Deserialize, Serialize};

use crate::repairs::{MIGRATE, hidden_rows, lost_ids, lost_rights};
use crate::words::{age_in_words, for_a_shell, messages_in_words, messages_wait_in_words};

/// A due message is published within seconds; one that waits for minutes means that no relay runs, or that
/// its destination does not take it.
pub const OLDEST_DUE_LIMIT_SECONDS: f64 = 300.0;

/// A timer starts a relay each minute. What the latest run took is added: a long one leaves its row when it ends.
/// So is the interval that a relay with a slower timer has recorded.
pub const RELAY_LIMIT_SECONDS: f64 = 600.0;

/// A purge runs each hour, or each day.
pub const PURGE_LIMIT_SECONDS: f64 = 2.0 * 86_400.0;

/// An outbox is vacuumed every few minutes. A transaction that holds that back for an hour lets the table grow.
pub const TRANSACTION_LIMIT_SECONDS: f64 = 3_600.0;

/// An unused replication slot is a problem once it holds vacuum back by this many transactions.
pub const SLOT_LIMIT_TRANSACTIONS: i32 = 1_000_000;

/// More dead row versions than this, and than live rows, mean that vacuum is behind.
const DEAD_ROWS_LIMIT: i64 = 100_000;

/// A problem, or a note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Problem {
    /// The kind of problem, as a label of few values.
    pub code: String,
    /// One sentence.
    pub text: String,
    /// What to do next: a command, of a shell or of SQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Set if the problem concerns one destination.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
}

impl Problem {
    fn about(self, destination: &str) -> Self {
        Self { destination: Some(destination.to_owned()), ..self }
    }
}

/// What was found, by the database's clock.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Facts {
    /// The destinations that have unfinished or dead messages, by name.
    pub(super) destinations: Vec<DestinationStatus>,
    /// The pauses, those of destinations without messages too; `*` is that of all.
    pub(super) pauses: Vec<ActivePause>,
    /// The open circuit breakers.
    pub(super) breakers: Vec<OpenBreaker>,
    /// The latest run of the relay and of the purge.
    pub(super) last_runs: LastRuns,
    /// What the outbox lives on.
    pub(super) database: DatabaseStatus,
}

/// The advice for a problem of one destination, with placeholders for its names. `None` if that advice has no names.
pub fn advice_for_any(code: &str, all_lack_a_route: bool) -> Option<String> {
    let name = "DESTINATION";
    match code {
        "paused" => Some(resume(name)),
        "unknown_destination" => Some(unknown_advice(name)),
        "breaker_open" => Some(breaker_advice(name)),
        "groups_held" => Some(held_advice(name, "GROUP")),
        "dead" => Some(dead_advice(name, all_lack_a_route)),
        _ => None,
    }
}

/// Whether there are dead messages, and all died as `no_route`. Only older relays do that; today's leave them pending.
pub(super) fn all_lack_a_route<'a>(dead: impl IntoIterator<Item = &'a DeadCount>) -> bool {
    let mut dead = dead.into_iter().peekable();
    dead.peek().is_some() && dead.all(|count| count.code.as_deref() == Some("no_route"))
}

/// Returns the problems and the notes. Problems that affect all destinations come first.
pub(super) fn verdict(
    facts: &Facts,
    unknown_names: &[String],
    repairs: &Repairs,
    oldest_due_limit: f64,
) -> (Vec<Problem>, Vec<Problem>) {
    let Facts { destinations, database, last_runs, .. } = facts;
    let mut problems = Vec::new();
    let mut notes = Vec::new();
    problems.extend(read_only(database));
    problems.extend(lost(repairs));
    judge_relay(last_runs.relay.as_ref(), destinations, &mut problems, &mut notes);
    problems.extend(pause_of_all(facts, oldest_due_limit));
    for destination in destinations {
        if unknown_names.contains(&destination.backlog.destination) {
            problems.push(unknown_destination(destination));
        } else {
            problems.extend(waiting(destination, facts, oldest_due_limit));
        }
    }
    // A breaker may be open, or somebody have paused it, where nothing waits any more.
    problems.extend(facts.breakers.iter().map(breaker));
    problems.extend(breakers_without_state(facts));
    problems.extend(destinations.iter().filter_map(held_groups));
    problems.extend(destinations.iter().filter_map(dead));
    judge_purge(last_runs.purge.as_ref(), database, &mut problems, &mut notes);
    problems.extend(open_transaction(database));
    problems.extend(prepared_transaction(database));
    problems.extend(replication_slot(database));
    notes.extend(notes_on_the_database(database));
    notes.extend(more_unknown(last_runs.relay.as_ref()));
    notes.extend(bounded(destinations));
    (problems, notes)
}

fn problem(code: &'static str, text: impl Into<String>, next: impl Into<String>) -> Problem {
    Problem { next: Some(next.into()), ..note(code, text) }
}

fn note(code: &'static str, text: impl Into<String>) -> Problem {
    Problem { code: code.to_owned(), text: text.into(), next: None, destination: None }
}

/// Whether an age is over its limit. NaN counts as over, because it doesn't show that all is well.
fn exceeds(age: f64, limit: f64) -> bool {
    !matches!(age.partial_cmp(&limit), Some(Ordering::Less | Ordering::Equal))
}

fn read_only(database: &DatabaseStatus) -> Option<Problem> {
    (!database.takes_writes).then(|| {
        problem(
            "read_only",
            "the database is read-only or a replica, so nothing can be sent or purged",
            "set OUTBOX_DATABASE_URL to the primary, or check SHOW default_transaction_read_only",
        )
    })
}

fn lost(repairs: &Repairs) -> impl Iterator<Item = Problem> {
    let rights = lost_rights(repairs).map(|lost| problem("rights_missing", lost, MIGRATE));
    let ids = lost_ids(repairs).map(|(lost, statements)| {
        problem("ids_behind", lost, format!("{MIGRATE}; or {statements}"))
    });
    rights.into_iter().chain(ids)
}

/// Only what hides messages, pauses or runs from a relay or an operator. `outbox doctor` reports the rest.
pub(super) fn row_security(hidden: &[HiddenRows]) -> Option<Problem> {
    let matters = |of: &&HiddenRows| {
        ["message", "destination", "run"].contains(&&*of.table) && (of.is_login || !of.is_owner)
    };
    let (text, statements) = hidden_rows(&hidden.iter().filter(matters).collect::<Vec<_>>())?;
    Some(problem("rows_hidden", format!("{text}, so messages may wait unseen"), statements))
}

const START_A_RELAY: &str =
    "check the relay's schedule and logs, or send the backlog now: outbox relay --until-drained";

fn judge_relay(
    last: Option<&LastRun>,
    destinations: &[DestinationStatus],
    problems: &mut Vec<Problem>,
    notes: &mut Vec<Problem>,
) {
    let Some(last) = last else {
        let waiting = destinations.iter().map(|of| of.oldest_waiting_seconds).fold(0.0, f64::max);
        if exceeds(waiting, RELAY_LIMIT_SECONDS) {
            let age = age_in_words(waiting);
            let text = format!("no relay has run yet, and a message was enqueued {age} ago");
            problems.push(problem("relay_not_running", text, START_A_RELAY));
        } else {
            notes.push(note("relay_not_running", "no relay has run yet"));
        }
        return;
    };
    let interval = last.interval_seconds().unwrap_or_default();
    if exceeds(last.ended_seconds_ago, RELAY_LIMIT_SECONDS + interval + last.duration_seconds) {
        let age = age_in_words(last.ended_seconds_ago);
        let text = format!("no relay has run for {age}");
        problems.push(problem("relay_not_running", text, START_A_RELAY));
    }
    if let Some(code) = &last.error_code {
        let age = age_in_words(last.ended_seconds_ago);
        let text = format!("the relay's last run, {age} ago, failed with {code}");
        problems.push(problem("relay_failed", text, "outbox doctor"));
    }
}

const RESUME_ALL: &str = "outbox resume --reason \"...\"";

fn resume(name: &str) -> String {
    format!("outbox resume {name} --reason \"...\"")
}

/// One problem for all overdue destinations that only the pause of all holds back.
fn pause_of_all(facts: &Facts, limit: f64) -> Option<Problem> {
    let pause = pause_of(facts, ALL_DESTINATIONS)?;
    let late = facts.destinations.iter().filter(|of| {
        exceeds(of.backlog.oldest_due_seconds, limit)
            && pause_of(facts, &of.backlog.destination).is_none()
    });
    let names: Vec<&str> = late.clone().map(|of| of.backlog.destination.as_str()).collect();
    let oldest = late.map(|of| of.backlog.oldest_due_seconds).fold(0.0, f64::max);
    let by = who_and_why(pause);
    let age = age_in_words(oldest);
    (!names.is_empty()).then(|| {
        problem(
            "paused",
            format!(
                "all destinations have been paused {by}. Messages have been due for {age} at: {}",
                names.join(", ")
            ),
            RESUME_ALL,
        )
    })
}

/// Reports an overdue destination with its cause, unless the pause of all explains it.
fn waiting(of: &DestinationStatus, facts: &Facts, limit: f64) -> Option<Problem> {
    let name = &of.backlog.destination;
    let seconds = of.backlog.oldest_due_seconds;
    if !exceeds(seconds, limit) {
        return of.age_is_bounded.then(|| too_many(name));
    }
    let age = age_in_words(seconds);
    if let Some(pause) = pause_of(facts, name) {
        let text = format!(
            "{name} has been paused {}. A message has been due for {age}",
            who_and_why(pause)
        );
        return Some(problem("paused", text, resume(&for_a_shell(name))).about(name));
    }
    if pause_of(facts, ALL_DESTINATIONS).is_some() {
        return None;
    }
    let why = if of.backlog.breaker_open {
        "its breaker is open"
    } else if of.backlog.held_groups > 0 {
        "dead messages block some of its groups"
    } else {
        "the destination is not paused and its breaker is closed"
    };
    let text = format!("{name}: a message has been due for {age}; {why}");
    Some(problem("due_too_long", text, "outbox doctor").about(name))
}

/// The problem of a destination that no relay knows. It ends with the next deploy, unless the name is mistyped.
pub fn unknown_destination(of: &DestinationStatus) -> Problem {
    let Backlog { destination: name, due, retrying, scheduled, claimed, .. } = &of.backlog;
    let n_waiting = due + retrying + scheduled + claimed;
    let messages_wait = messages_wait_in_words(n_waiting.unsigned_abs());
    let text = format!("{messages_wait} for {name}, which no relay has in its settings");
    problem("unknown_destination", text, unknown_advice(&for_a_shell(name))).about(name)
}

fn unknown_advice(name: &str) -> String {
    format!(
        "add it to OUTBOX_DESTINATIONS, or if it is misspelt: outbox redrive --pending \
         --destination {name} --to NAME --reason \"...\""
    )
}

/// A run records only the first ten unknown destinations.
fn more_unknown(relay: Option<&LastRun>) -> Option<Problem> {
    (relay?.report["unknown_destinations"].as_array()?.len() >= 10).then(|| {
        problem(
            "more_unknown_destinations",
            "there may be more unknown destinations, because a run records only ten",
            "outbox doctor",
        )
    })
}

/// The scan stopped before it found the oldest message, which may be overdue.
fn too_many(name: &str) -> Problem {
    problem(
        "too_many_due",
        format!("{name}: the backlog is too large to scan, so its oldest message may be overdue"),
        "for exact figures (slow): SELECT * FROM outbox.backlog".to_owned(),
    )
    .about(name)
}

fn pause_of<'a>(facts: &'a Facts, name: &str) -> Option<&'a ActivePause> {
    facts.pauses.iter().find(|pause| pause.destination == name)
}

/// `for 2 h 0 min by ada@host (queue is repaired)`.
fn who_and_why(pause: &ActivePause) -> String {
    let reason = if pause.reason.is_empty() { "no reason given" } else { &pause.reason };
    format!("for {} by {} ({reason})", age_in_words(pause.seconds), pause.by)
}

fn breaker(breaker: &OpenBreaker) -> Problem {
    let OpenBreaker { destination, seconds, probe_in_seconds, .. } = breaker;
    let code = breaker.error_code.as_deref().unwrap_or("an unknown code");
    let probe = if *probe_in_seconds > 0.0 {
        format!("in {}", age_in_words(*probe_in_seconds))
    } else {
        "right now".to_owned()
    };
    let age = age_in_words(*seconds);
    breaker_open(
        destination,
        &format!(": requests have failed with {code} for {age}; next try {probe}"),
    )
}

/// Breakers that opened between the two queries.
fn breakers_without_state(facts: &Facts) -> impl Iterator<Item = Problem> {
    let known = |name: &str| facts.breakers.iter().any(|open| open.destination == name);
    let open = facts.destinations.iter().filter(|of| of.backlog.breaker_open);
    let unknown = open.filter(move |of| !known(&of.backlog.destination));
    unknown.map(|of| breaker_open(&of.backlog.destination, ""))
}

fn breaker_open(name: &str, more: &str) -> Problem {
    let text = format!("breaker open for {name}{more}");
    problem("breaker_open", text, breaker_advice(&for_a_shell(name))).about(name)
}

fn breaker_advice(name: &str) -> String {
    format!("fix the cause and the breaker closes by itself. To retry now: {}", resume(name))
}

fn held_groups(of: &DestinationStatus) -> Option<Problem> {
    let name = &of.backlog.destination;
    let n_groups = of.backlog.held_groups;
    if n_groups == 0 {
        return None;
    }
    let groups = if n_groups == 1 { "group" } else { "groups" };
    let behind = messages_in_words(of.backlog.held.unsigned_abs());
    let group = of.held_group.as_deref().map_or("GROUP".to_owned(), for_a_shell);
    let text = format!("{name}: dead messages block {n_groups} {groups} with {behind} waiting");
    Some(problem("groups_held", text, held_advice(&for_a_shell(name), &group)).about(name))
}

fn held_advice(name: &str, group: &str) -> String {
    format!(
        "redrive the dead message, or let the group continue without it: outbox resume {name} \
         --group {group} --reason \"...\""
    )
}

fn dead(of: &DestinationStatus) -> Option<Problem> {
    let name = &of.backlog.destination;
    let codes = of.dead_letters.iter().map(|DeadCount { code, messages, .. }| {
        format!("{messages} {}", code.as_deref().unwrap_or("without a code"))
    });
    let codes: Vec<String> = codes.take(5).collect();
    let more = if of.dead_letters.len() > codes.len() { ", ..." } else { "" };
    let messages = messages_in_words(of.backlog.dead.unsigned_abs());
    (of.backlog.dead > 0).then(|| {
        let codes =
            if codes.is_empty() { String::new() } else { format!(": {}{more}", codes.join(", ")) };
        let text = format!("{messages} dead for {name}{codes}");
        let advice = dead_advice(&for_a_shell(name), all_lack_a_route(&of.dead_letters));
        problem("dead", text, advice).about(name)
    })
}

fn dead_advice(name: &str, have_no_route: bool) -> String {
    if have_no_route {
        format!(
            "add {name} to OUTBOX_DESTINATIONS and redrive, or send them elsewhere: outbox \
             redrive --destination {name} --code no_route --to OTHER --reason \"...\""
        )
    } else {
        format!(
            "find the cause with `outbox list --status dead` and `outbox show ID`, fix it, then: \
             outbox redrive --destination {name} --reason \"...\""
        )
    }
}

fn judge_purge(
    last: Option<&LastRun>,
    database: &DatabaseStatus,
    problems: &mut Vec<Problem>,
    notes: &mut Vec<Problem>,
) {
    let Some(last) = last else {
        if database.storage.live_rows > 0 {
            notes.push(note("purge_not_running", "no purge has run yet"));
        }
        return;
    };
    let age = age_in_words(last.ended_seconds_ago);
    if let Some(code) = &last.error_code {
        let text = format!("the purge's last run, {age} ago, failed with {code}");
        problems.push(problem("purge_failed", text, "outbox purge"));
    } else if exceeds(last.ended_seconds_ago, PURGE_LIMIT_SECONDS) {
        notes.push(note("purge_not_running", format!("no purge has run for {age}")));
    }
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
        problem(
            "old_transaction",
            format!(
                "a transaction has been open for {age} ({application}, {state}), which keeps \
                 vacuum from removing old rows"
            ),
            format!("end it in that application, or: SELECT pg_terminate_backend({pid})"),
        )
    })
}

fn prepared_transaction(database: &DatabaseStatus) -> Option<Problem> {
    let prepared = database.prepared_transaction.as_ref()?;
    exceeds(prepared.age_seconds, TRANSACTION_LIMIT_SECONDS).then(|| {
        let name = &prepared.name;
        let age = age_in_words(prepared.age_seconds);
        problem(
            "old_prepared_transaction",
            format!("the transaction {name} was prepared {age} ago and never ended"),
            format!(
                "COMMIT PREPARED or ROLLBACK PREPARED '{}', whichever its coordinator decided",
                name.replace('\'', "''")
            ),
        )
    })
}

fn replication_slot(database: &DatabaseStatus) -> Option<Problem> {
    let slot = database.replication_slot.as_ref()?;
    let name = &slot.name;
    let n = slot.age_transactions;
    (!slot.in_use && n > SLOT_LIMIT_TRANSACTIONS).then(|| {
        problem(
            "unused_slot",
            format!("the unused replication slot {name} holds back vacuum by {n} transactions"),
            format!("start its consumer, or: SELECT pg_drop_replication_slot('{name}')"),
        )
    })
}

fn notes_on_the_database(database: &DatabaseStatus) -> Vec<Problem> {
    let mut notes = Vec::new();
    let DatabaseStatus { hidden_sessions, storage, schema_version, .. } = database;
    if *hidden_sessions > 0 {
        let sessions = if *hidden_sessions == 1 { "session" } else { "sessions" };
        notes.push(problem(
            "hidden_sessions",
            format!(
                "the schema's owner can't see {hidden_sessions} {sessions}, so status may miss a \
                 long transaction"
            ),
            "GRANT pg_read_all_stats TO the owner of the schema",
        ));
    }
    if storage.dead_rows > DEAD_ROWS_LIMIT.max(storage.live_rows) {
        let n_dead = storage.dead_rows;
        notes.push(problem(
            "dead_row_versions",
            format!("vacuum is falling behind: {n_dead} dead row versions"),
            "end any old transactions, then: VACUUM outbox.message",
        ));
    }
    if *schema_version > SCHEMA_VERSION {
        let text = format!(
            "the schema (version {schema_version}) is newer than this program (version \
             {SCHEMA_VERSION}): upgrade the program"
        );
        notes.push(note("newer_schema", text));
    }
    notes
}

fn bounded(destinations: &[DestinationStatus]) -> Option<Problem> {
    destinations.iter().any(|of| of.is_bounded).then(|| {
        note("bounded", "a + means \"at least\"; the view outbox.backlog has exact counts")
    })
}

#[cfg(test)]
pub(super) mod tests;
