//! The types of the messages in a count. `type_counts.sql` ranks them.

use outbox_store::statement::{Json, Row};
use serde::{Deserialize, Serialize};

/// The ten largest types of a count, and the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct TypeCounts {
    /// Largest first. Types of the same size are in order of name.
    pub largest: Vec<TypeCount>,
    /// How many further types there are.
    pub other_types: u64,
    /// How many messages those have.
    pub other_messages: u64,
}

/// Messages of one type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct TypeCount {
    /// As the producer wrote it, so it may have any character.
    pub message_type: String,
    /// How many.
    pub messages: u64,
}

impl TypeCounts {
    /// Every row of a count has the same types. A count without matches has no row.
    pub(crate) fn from_count(rows: &[Row]) -> Self {
        rows.first().map(|row| row.get::<_, Json<Self>>("types").0).unwrap_or_default()
    }
}
