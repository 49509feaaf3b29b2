//! Dead letters by destination and code, with what each code means. It does a limited amount of
//! work however many there are.

pub(crate) mod query;

use std::collections::BTreeMap;

use outbox_store::Store;
use serde::{Deserialize, Serialize};

use crate::change::dead::DeadCount;
use crate::dead::query::dead_groups;
use crate::failure::VerbError;
use crate::meaning::{can_be_redriven, meaning};
use crate::selection::filters::check_destination;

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
    let (groups, is_partial) = dead_groups(store, destination).await?;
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
