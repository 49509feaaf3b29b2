//! The screen of a status below its verdict: what waits, what ran, and the state of the database.

use outbox_ops::{
    ALL_DESTINATIONS, ActivePause, DatabaseStatus, DeadCount, DestinationStatus, EXPIRED,
    FailingCount, Status, Storage, age_in_words, name_in_words,
};
use outbox_store::LastRun;
use serde_json::Value;

use crate::all_sources::summary::first_names;
use crate::colour::{Colour, DIM};
use crate::output::{messages, table, wrapped};
use crate::verbs::give_up::cause;

/// A terminal's width, less a little.
pub(super) const WIDTH: usize = 78;

/// How many lines about dead or failing messages are shown, so that it stays one screen.
const MOST_CODES: usize = 12;

pub(super) fn text(status: &Status, colour: Colour) -> String {
    let mut parts = Vec::new();
    if !status.destinations.is_empty() {
        parts.push(waiting(status));
    }
    if status.may_miss_messages() {
        parts.push("some messages may not have been counted; see the problems above".to_owned());
    } else if status.destinations.is_empty() && !status.has_only_consumers {
        parts.push("nothing waits and nothing is dead".to_owned());
    }
    if !status.dead_letters.is_empty() {
        parts.push(
            latest_dead(&status.dead_letters, |name| are_codes_cut(status, name))
                + &uncounted_dead(status),
        );
    }
    if !status.failing.is_empty() {
        parts.push(failing(&status.failing));
    } else if status.has_only_consumers {
        parts.push("no message is failing in a consumer".to_owned());
    }
    parts.push(footer(status, colour));
    parts.join("\n\n")
}

/// The messages that are failing in consumers, by consumer, type and error.
fn failing(groups: &[FailingCount]) -> String {
    let rows = groups.iter().take(MOST_CODES).map(|of| {
        let cause = cause(of.message_type.as_deref(), of.error_type.as_deref());
        vec![
            format!("{}: {cause}", name_in_words(&of.consumer)),
            format!("{}{}", of.messages, plus(of.is_cut)),
            age_in_words(of.oldest_seconds),
        ]
    });
    let listed = table(&["failing in a consumer", "messages", "oldest"], rows);
    match groups.len().saturating_sub(MOST_CODES) {
        0 => listed,
        n_more => format!("{listed}\n and {n_more} more; see --output json"),
    }
}

/// The dead messages by destination and code. `is_cut` says whether a destination has more.
pub(crate) fn dead_by_code(dead: &[DeadCount], is_cut: impl Fn(&str) -> bool) -> String {
    let rows = dead.iter().map(|count| {
        let code = count.code.as_deref().unwrap_or("no code");
        let plus = plus(is_cut(&count.destination));
        vec![
            format!("{}: {code}", count.destination),
            format!("{}{plus}", count.messages),
            age_in_words(count.oldest_dead_seconds) + plus,
        ]
    });
    table(&["dead", "messages", "oldest"], rows)
}

/// Says how many due or retrying messages a pause holds back, if any.
pub(super) fn held_by_pause(status: &Status) -> Option<String> {
    let n_waiting = |of: &DestinationStatus| of.backlog.due + of.backlog.retrying;
    let all = status.destinations.iter().map(|row| &row.counts);
    let held: Vec<_> = all.filter(|of| of.backlog.paused && n_waiting(of) > 0).collect();
    let n_held: i64 = held.iter().map(|of| n_waiting(of)).sum();
    let least = if held.iter().any(|of| of.is_bounded) { "at least " } else { "" };
    let names: Vec<_> = held.iter().map(|of| name_in_words(&of.backlog.destination)).collect();
    let (messages, names) = (messages(n_held.unsigned_abs()), first_names(&names));
    let line = format!("held by a pause: {least}{messages} for {names}");
    (n_held > 0).then(|| wrapped(&line, WIDTH - 2).join("\n  "))
}

/// The causes of death, in their order. Where there are many, expired messages come last.
fn latest_dead(dead: &[DeadCount], is_cut: impl Fn(&str) -> bool) -> String {
    if dead.len() <= MOST_CODES {
        return dead_by_code(dead, is_cut);
    }
    let mut latest = dead.to_vec();
    latest.sort_by_key(|count| count.code.as_deref() == Some(EXPIRED));
    latest.truncate(MOST_CODES);
    let n_more = dead.len() - MOST_CODES;
    format!("{}\n and {n_more} more; see --output json", dead_by_code(&latest, is_cut))
}

/// Whether only some of a destination's dead messages were counted by code.
fn are_codes_cut(status: &Status, name: &str) -> bool {
    let listed = status.dead_letters.iter().filter(|count| count.destination == name);
    let n_listed: i64 = listed.map(|count| count.messages).sum();
    let mut backlogs = status.destinations.iter().map(|row| &row.counts.backlog);
    backlogs.any(|of| of.destination == name && of.dead != n_listed)
}

/// A + means "at least".
fn plus(is_cut: bool) -> &'static str {
    if is_cut { "+" } else { "" }
}

/// A line for the table of dead messages, if counting stopped before the last one.
fn uncounted_dead(status: &Status) -> String {
    let n_listed: i64 = status.dead_letters.iter().map(|count| count.messages).sum();
    let line = "\n and more that were not counted; see the view outbox.dead_letter";
    if n_listed == status.dead { String::new() } else { line.to_owned() }
}

/// What waits, by destination; held groups only where there are any.
fn waiting(status: &Status) -> String {
    let has_held = status.held_groups > 0;
    let destinations = status.destinations.iter().map(|row| &row.counts);
    let mut rows: Vec<Vec<String>> = destinations
        .clone()
        .map(|DestinationStatus { backlog: of, is_bounded, age_is_bounded, .. }| {
            let mark = match (of.paused, of.breaker_open) {
                (true, _) => " (paused)",
                (false, true) => " (breaker)",
                (false, false) => "",
            };
            let waiting = [of.due, of.retrying, of.scheduled, of.claimed];
            let stuck = (of.dead, has_held.then_some(of.held_groups));
            let name = name_in_words(&of.destination) + mark;
            row(name, waiting, stuck, *is_bounded, (of.oldest_due_seconds, *age_is_bounded))
        })
        .collect();

    if rows.len() > 1 {
        let Status { due, retrying, scheduled, claimed, dead, held_groups, .. } = *status;
        let is_bounded = status.destinations.iter().any(|row| row.counts.is_bounded);
        let stuck = (dead, has_held.then_some(held_groups));
        let waiting = [due, retrying, scheduled, claimed];
        let age_is_bounded = status.destinations.iter().any(|row| row.counts.age_is_bounded);
        let oldest = (status.oldest_due_seconds, age_is_bounded);
        rows.push(row("total".to_owned(), waiting, stuck, is_bounded, oldest));
    }

    let mut header = vec!["destination", "due", "retrying", "scheduled", "claimed", "dead"];
    header.extend(has_held.then_some("held"));
    header.push("oldest due");
    let whole = table(&header, rows.clone());
    if whole.lines().all(|line| line.chars().count() <= WIDTH) {
        return whole;
    }

    // Next to long names there is no room for columns that say nothing.
    let says_something = |column: &usize| rows.iter().any(|row| row[*column] != "0");
    let kept: Vec<usize> = (0..header.len()).filter(says_something).collect();
    let header: Vec<&str> = kept.iter().map(|&column| header[column]).collect();
    table(&header, rows.iter().map(|row| kept.iter().map(|&column| row[column].clone()).collect()))
}

/// A dead count of 0 is always exact.
fn row(
    name: String,
    waiting: [i64; 4],
    (dead, held_groups): (i64, Option<i64>),
    is_bounded: bool,
    (oldest_due_seconds, age_is_bounded): (f64, bool),
) -> Vec<String> {
    let at_least = |count: i64| format!("{count}{}", plus(is_bounded));
    let mut cells = vec![name];
    cells.extend(waiting.map(at_least));
    cells.push(if dead > 0 { at_least(dead) } else { "0".to_owned() });
    cells.extend(held_groups.map(|count| if count > 0 { at_least(count) } else { "0".to_owned() }));
    cells.push(age_in_words(oldest_due_seconds) + plus(age_is_bounded));
    cells
}

/// A line for each pause and each run, and for the database and its table.
fn footer(status: &Status, colour: Colour) -> String {
    let line = |name: &str, text: &str| {
        wrapped(text, WIDTH - 10)
            .iter()
            .enumerate()
            .map(|(n, line)| {
                let name = if n == 0 { name } else { "" };
                format!("{} {line}", colour.paint(DIM, &format!("{name:<9}")))
            })
            .collect::<Vec<_>>()
            .join("\n")
    };

    let mut lines: Vec<String> =
        status.pauses.iter().map(|pause| line("paused", &paused(pause))).collect();
    let database = line("database", &database(&status.database));
    if status.has_only_consumers {
        lines.push(database);
    } else {
        let (relay, purge) = (["dispatched", "retried", "dead"], ["purged", "archived"]);
        lines.extend([
            line("relay", &last_run(status.last_runs.relay.as_ref(), &relay)),
            line("purge", &last_run(status.last_runs.purge.as_ref(), &purge)),
            database,
            line("table", &storage(&status.database.storage)),
        ]);
    }
    if let Some(inbox) = status.inbox {
        let rows = counted(inbox.rows, "row");
        lines.push(line("inbox", &format!("about {rows} in {}", size(inbox.bytes))));
    }
    lines.join("\n")
}

fn paused(pause: &ActivePause) -> String {
    let name = match pause.destination.as_str() {
        ALL_DESTINATIONS => "all destinations",
        name => name,
    };
    let reason = if pause.reason.is_empty() { "no reason given" } else { &pause.reason };
    format!("{name}, for {} by {}: {reason}", age_in_words(pause.seconds), pause.by)
}

/// The last run with these of its numbers.
fn last_run(run: Option<&LastRun>, numbers: &[&str]) -> String {
    let Some(run) = run else { return "has not run yet".to_owned() };
    let done = numbers.iter().map(|name| {
        let number = run.report.get(name).and_then(Value::as_u64);
        format!("{name} {}", number.map_or("?".to_owned(), |number| number.to_string()))
    });
    let done = done.collect::<Vec<_>>().join(", ");
    let end = run.error_code.as_ref().map_or(String::new(), |code| format!("failed with {code}; "));
    let age = age_in_words(run.ended_seconds_ago);
    let seconds = run.duration_seconds;
    format!("{age} ago, took {seconds:.1} s: {end}{done} ({})", run.run_by)
}

fn database(database: &DatabaseStatus) -> String {
    let writes = if database.takes_writes { "writable" } else { "read-only" };
    let transaction = match &database.oldest_transaction {
        None => "no open transaction".to_owned(),
        Some(open) => {
            let named = open.application_name.as_deref().filter(|name| !name.is_empty());
            format!(
                "oldest transaction {} ({}, pid {}, {})",
                age_in_words(open.age_seconds),
                named.unwrap_or("an unnamed application"),
                open.pid,
                open.state.as_deref().unwrap_or("in an unknown state"),
            )
        }
    };

    let mut parts =
        vec![format!("schema version {}", database.schema_version), writes.to_owned(), transaction];
    if let Some(prepared) = &database.prepared_transaction {
        let age = age_in_words(prepared.age_seconds);
        parts.push(format!("oldest prepared transaction {age}, {}", prepared.name));
    }
    if let Some(slot) = &database.replication_slot {
        let transactions = counted(slot.age_transactions.into(), "transaction");
        parts.push(format!("slot {} holds back {transactions}", slot.name));
    }
    parts.join("; ")
}

/// An empty table has one page, for the index of its TOAST table.
const EMPTY_TABLE_BYTES: i64 = 8_192;

fn storage(storage: &Storage) -> String {
    let Storage { live_rows, dead_rows, table_bytes, index_bytes, vacuumed_seconds_ago } = storage;
    let vacuumed = vacuumed_seconds_ago.map_or("not vacuumed yet".to_owned(), |seconds| {
        format!("vacuumed {} ago", age_in_words(seconds))
    });
    // After a crash or a failover, Postgres may have no estimate until the next vacuum.
    let is_uncounted =
        *live_rows == 0 && vacuumed_seconds_ago.is_none() && *table_bytes > EMPTY_TABLE_BYTES;
    let rows = if is_uncounted {
        "an unknown number of rows".to_owned()
    } else {
        format!("about {}", counted(*live_rows, "row"))
    };
    format!(
        "{rows} in {}, {}, indexes {}; {vacuumed}",
        size(*table_bytes),
        counted(*dead_rows, "dead row version"),
        size(*index_bytes)
    )
}

/// `1 row`, `2 rows`.
fn counted(count: i64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn size(bytes: i64) -> String {
    match bytes {
        ..10_240 => format!("{bytes} B"),
        10_240..10_485_760 => format!("{} kB", bytes >> 10),
        10_485_760..10_737_418_240 => format!("{} MB", bytes >> 20),
        _ => format!("{} GB", bytes >> 30),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_capped_count_gets_a_plus_sign_unless_it_is_a_dead_count_of_zero() {
        let cells = |dead, is_bounded| {
            row("o".into(), [7, 0, 0, 1], (dead, None), is_bounded, (5.0, false))
        };
        assert_eq!(cells(0, true), ["o", "7+", "0+", "0+", "1+", "0", "5 s"]);
        assert_eq!(cells(9, true)[5], "9+");
        assert_eq!(row("o".into(), [7, 0, 0, 1], (0, None), true, (5.0, true))[6], "5 s+");
        assert_eq!(cells(9, false), ["o", "7", "0", "0", "1", "9", "5 s"]);
    }

    #[test]
    fn only_the_latest_causes_of_death_are_shown() {
        let count = |n: i64| DeadCount {
            destination: format!("d{n}"),
            code: None,
            messages: n,
            oldest_dead_seconds: 1.0,
        };
        let text = latest_dead(&(1..=20).map(count).collect::<Vec<_>>(), |name| name == "d7");
        assert!(text.contains("d12: no code") && !text.contains("d13: no code"), "{text}");
        assert!(text.contains(" 7+") && !text.contains(" 8+"), "{text}");
        assert!(text.ends_with("and 8 more; see --output json"), "{text}");
    }

    #[test]
    fn a_single_row_is_named_in_the_singular() {
        let text = |live_rows, dead_rows| {
            let (table_bytes, index_bytes, vacuumed_seconds_ago) = (0, 0, None);
            storage(&Storage {
                live_rows,
                dead_rows,
                table_bytes,
                index_bytes,
                vacuumed_seconds_ago,
            })
        };
        assert!(text(1, 2).starts_with("about 1 row in 0 B, 2 dead row versions,"));
        assert!(text(0, 1).starts_with("about 0 rows in 0 B, 1 dead row version,"));
    }

    #[test]
    fn a_size_has_a_unit_that_fits() {
        for (bytes, text) in
            [(0, "0 B"), (49_152, "48 kB"), (52_428_800, "50 MB"), (107_374_182_400, "100 GB")]
        {
            assert_eq!(size(bytes), text);
        }
    }
}
