//! The part of a payload that a list shows. It is personal data, so no log or error may show it.

use std::collections::HashMap;
use std::fmt;
use std::time::{Duration, Instant};

use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

use crate::selection::criteria::Criteria;

/// The most characters on each side of a match.
const CONTEXT_CHARS: usize = 30;
/// The most characters of a match, or of a payload's start.
const MAIN_CHARS: usize = 70;
/// More than those characters can take, even in base64. So a character that the database has cut in
/// two is never shown.
const FETCHED_BYTES: i32 = 400;

/// This many payloads of 1 MB take about a second.
const PAYLOADS_AT_ONCE: usize = 50;
/// The search may already have taken ten seconds.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// The text around a match. Without a search by payload, `after` has the payload's start. An
/// ellipsis marks where a part is cut.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Excerpt {
    /// What precedes the match.
    pub before: String,
    /// The match, as the payload spells it.
    pub found: String,
    /// What follows it.
    pub after: String,
}

/// The excerpts of these messages, by id. If the time runs out, the later ones have none.
pub(super) async fn fetch(
    store: &Store,
    ids: &[i64],
    criteria: &Criteria,
) -> Result<HashMap<i64, Excerpt>, Error> {
    let Criteria { payload_text, payload_pattern, .. } = criteria;
    let started = Instant::now();
    let mut excerpts = HashMap::new();
    for ids in ids.chunks(PAYLOADS_AT_ONCE).take_while(|_| started.elapsed() < TIME_LIMIT) {
        let statement = sql!("excerpts.sql", ids, payload_text, payload_pattern, FETCHED_BYTES);
        let rows: Vec<Row> = match store.guarded(statement).await {
            Err(error) if error.is_cancelled() => break,
            rows => rows?,
        };
        excerpts.extend(rows.iter().map(|row| (row.get::<_, i64>("id"), Excerpt::from_row(row))));
    }
    Ok(excerpts)
}

impl FromRow for Excerpt {
    fn from_row(row: &Row) -> Self {
        let [before, found, after] =
            ["before", "found", "after"].map(|part| String::from_utf8_lossy(row.get(part)));
        let n_after = if found.is_empty() { MAIN_CHARS } else { CONTEXT_CHARS };
        Self {
            before: end_of(&before, CONTEXT_CHARS),
            found: start_of(&found, MAIN_CHARS),
            after: start_of(&after, n_after),
        }
    }
}

impl fmt::Debug for Excerpt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<redacted>")
    }
}

fn start_of(text: &str, n_chars: usize) -> String {
    match text.char_indices().nth(n_chars) {
        Some((cut, _)) => format!("{}…", &text[..cut]),
        None => text.to_owned(),
    }
}

fn end_of(text: &str, n_chars: usize) -> String {
    match text.char_indices().nth_back(n_chars) {
        Some((at, dropped)) => format!("…{}", &text[at + dropped.len_utf8()..]),
        None => text.to_owned(),
    }
}
