//! Reads the `&'static str` fields of a reply: codes and their explanations. There are few, and each is allocated once.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Deserializer};

/// Without the alias, serde would borrow the field from its input.
pub(crate) type FixedText = &'static str;

static KNOWN: Mutex<BTreeSet<FixedText>> = Mutex::new(BTreeSet::new());

pub(crate) fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<FixedText, D::Error> {
    let text = String::deserialize(deserializer)?;
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let text = known.get(text.as_str()).copied().unwrap_or_else(|| text.leak());
    known.insert(text);
    Ok(text)
}
