//! Dead letters by destination and code, with what each code means. It does a limited amount of
//! work however many there are.

use std::collections::BTreeMap;

use macro_rules_attribute::derive;
use outbox_store::Store;
use outbox_store::statement::{FromRow, FromRows, Row, sql};
use serde::{Deserialize, Serialize};

use crate::failure::VerbError;
use crate::limits::COUNTED_ROWS;
use crate::meaning::{can_be_redriven, meaning};
use crate::selection::filters::check_destination;

/// A cold disk takes about three seconds for this many table pages.
const MAX_PAGES: i64 = 6_000;

/// The reply to `dead`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct DeadLetters {
    /// The counts by destination and code.
    pub groups: Vec<DeadCount>,
    /// Whether there were too many to count them all.
    pub is_partial: bool,
    /// By code. The empty code stands for messages without one.
    pub meanings: BTreeMap<String, Meaning>,
}

/// Dead messages of one destination with one code.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct DeadCount {
    /// The destination's logical name.
    pub destination: String,
    /// The code of their last error, if they have one.
    pub code: Option<String>,
    /// How many.
    #[derive_args(column = "n_messages")]
    pub messages: i64,
    /// How long ago the oldest of them died, in seconds.
    pub oldest_dead_seconds: f64,
}

/// What an error code means.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Meaning {
    /// One sentence.
    pub meaning: String,
    /// What to do.
    pub advice: String,
    /// Whether a redrive may help.
    pub can_redrive: bool,
}

pub(crate) async fn count(
    store: &Store,
    destination: Option<&str>,
) -> Result<DeadLetters, VerbError> {
    check_destination(destination)?;
    store.check_version().await?;
    let most = i64::from(COUNTED_ROWS);
    let count = sql!("dead/dead_groups.sql", destination, most, MAX_PAGES);
    let rows: Vec<Row> = store.guarded(count).await?;
    let is_partial = rows.iter().any(|row| row.get("is_partial"));
    let groups: Vec<DeadCount> = Vec::from_rows(rows);
    let mut meanings = BTreeMap::new();
    for code in groups.iter().map(|group| group.code.as_deref().unwrap_or_default()) {
        meanings.entry(code.to_owned()).or_insert_with(|| explain(code));
    }
    Ok(DeadLetters { groups, is_partial, meanings })
}

fn explain(code: &str) -> Meaning {
    let (meaning, advice) = match code {
        "" => (
            "no error code was recorded",
            "read a message's dead reason, fix the cause, and redrive it".to_owned(),
        ),
        code => meaning(code),
    };
    Meaning { meaning: meaning.to_owned(), advice, can_redrive: can_be_redriven(code) }
}
