//! Between a frozen type and today's. Both have the released JSON, so that is the conversion.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

pub(crate) fn convert<T: DeserializeOwned>(from: &impl Serialize) -> T {
    let json = serde_json::to_string(from).expect("commands and replies have string keys");
    serde_json::from_str(&json).expect("both types have the released JSON")
}

/// A code or its explanation. Without the alias, serde would borrow such a field from its input.
pub(crate) type FixedText = &'static str;

/// Reads a [`FixedText`]. There are few of them, and each is allocated once.
pub(crate) fn fixed_text<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<FixedText, D::Error> {
    static KNOWN: Mutex<BTreeSet<FixedText>> = Mutex::new(BTreeSet::new());
    let text = String::deserialize(deserializer)?;
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let text = known.get(text.as_str()).copied().unwrap_or_else(|| text.leak());
    known.insert(text);
    Ok(text)
}
