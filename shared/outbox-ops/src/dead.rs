//! Dead letters by destination and code, with what each code means. It does a limited amount of
//! work however many there are.

use std::collections::BTreeMap;

use macro_rules_attribute::derive;
use outbox_store::Store;
use outbox_store::statement::{FromRow, Row, sql};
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
    /// The counts by destination and code. Those that hold groups come first, then the largest.
    pub groups: Vec<DeadCause>,
    /// Whether there were too many to count them all.
    pub is_partial: bool,
    /// By code. The empty code stands for messages without one.
    pub meanings: BTreeMap<String, Meaning>,
}

/// A count of dead messages, with what they hold up.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct DeadCause {
    /// Which messages, and how many.
    #[serde(flatten)]
    pub count: DeadCount,
    /// How many message groups can't continue because of them.
    #[serde(default)]
    pub held_groups: i64,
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
    let cause = |row: &Row| DeadCause {
        count: DeadCount::from_row(row),
        held_groups: row.get("held_groups"),
    };
    let groups: Vec<_> = rows.iter().map(cause).collect();
    let mut meanings = BTreeMap::new();
    for code in groups.iter().map(|group| group.count.code.as_deref().unwrap_or_default()) {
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
