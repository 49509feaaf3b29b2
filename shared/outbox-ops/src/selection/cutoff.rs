//! The moment of a count. A change that follows takes only what the count could see.

use outbox_store::statement::{Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

/// Stands in the text for [`Cutoff::CountedEveryId`], in place of a transaction id. No transaction
/// has this id, so a release that doesn't know its meaning takes no waiting message.
const EVERY_ID: i64 = 0;

/// What a selection leaves out because it came later. `selection.sql` has the conditions.
///
/// In every case, `at_us` is the database's time in microseconds since 1970, and `last_id` the
/// highest id of a message at that time.
///
/// In JSON it is one string, because JavaScript would round a large id. Only the two cases of a
/// count are read from JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
#[expect(missing_docs, reason = "the fields are described above")]
pub enum Cutoff {
    /// Leaves nothing out. It only fixes the time from which ages count back, and at which a
    /// message is judged to be due.
    Clock { at_us: i64 },
    /// Also leaves out the messages that have died or arrived since.
    ArrivedBy { at_us: i64, last_id: i64 },
    /// Also leaves out the waiting messages that were written since, by the transaction `next_xid`
    /// or a later one. They may have been redriven, moved or rescheduled into the selection.
    Counted { at_us: i64, last_id: i64, next_xid: i64 },
    /// After a count that has found every id that it was given. No other message can match, so a
    /// counted one is taken even if a retry has changed its row, its status or its code.
    CountedEveryId { at_us: i64, last_id: i64 },
}

impl Cutoff {
    /// The database's time, in microseconds since 1970.
    pub fn at_us(self) -> i64 {
        match self {
            Self::Clock { at_us }
            | Self::ArrivedBy { at_us, .. }
            | Self::Counted { at_us, .. }
            | Self::CountedEveryId { at_us, .. } => at_us,
        }
    }

    /// The highest id that may match.
    pub fn last_id(self) -> Option<i64> {
        match self {
            Self::Clock { .. } => None,
            Self::ArrivedBy { last_id, .. }
            | Self::Counted { last_id, .. }
            | Self::CountedEveryId { last_id, .. } => Some(last_id),
        }
    }

    /// The cutoff for the count's own query. It doesn't ask which rows were written since, so that
    /// any reader may run it.
    #[must_use]
    pub fn while_counting(self) -> Self {
        match self {
            Self::Counted { at_us, last_id, .. } => Self::ArrivedBy { at_us, last_id },
            other => other,
        }
    }

    /// The cutoff of a count that has found every id that it was given.
    #[must_use]
    pub fn with_every_id(self) -> Self {
        match self {
            Self::Counted { at_us, last_id, .. } => Self::CountedEveryId { at_us, last_id },
            other => other,
        }
    }

    /// Whether the count has found every id that it was given.
    pub fn has_every_id(self) -> bool {
        matches!(self, Self::CountedEveryId { .. })
    }

    /// The first transaction whose writes leave a waiting message out.
    pub(crate) fn next_xid(self) -> Option<i64> {
        match self {
            Self::Counted { next_xid, .. } => Some(next_xid),
            Self::CountedEveryId { .. } => Some(EVERY_ID),
            Self::Clock { .. } | Self::ArrivedBy { .. } => None,
        }
    }
}

impl From<Cutoff> for String {
    fn from(cutoff: Cutoff) -> Self {
        let parts = [Some(cutoff.at_us()), cutoff.last_id(), cutoff.next_xid()];
        parts.iter().flatten().map(i64::to_string).collect::<Vec<_>>().join(":")
    }
}

impl TryFrom<String> for Cutoff {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let parts: Result<Vec<i64>, _> = text.split(':').map(str::parse).collect();
        match parts.as_deref() {
            Ok(&[at_us @ 0..=i64::MAX, last_id, EVERY_ID]) => {
                Ok(Self::CountedEveryId { at_us, last_id })
            }
            Ok(&[at_us @ 0..=i64::MAX, last_id, next_xid @ 1..=i64::MAX]) => {
                Ok(Self::Counted { at_us, last_id, next_xid })
            }
            _ => Err("`counted` takes the value from the reply to a dry run"),
        }
    }
}

/// The cutoff for a count that starts now.
pub(crate) async fn read_cutoff(store: &Store) -> Result<Cutoff, Error> {
    let row: Row = store.guarded(sql!("cutoff.sql")).await?;
    Ok(Cutoff::Counted {
        at_us: row.get("at_us"),
        last_id: row.get("last_id"),
        next_xid: row.get("next_xid"),
    })
}

/// The database's time, in milliseconds since 1970.
pub async fn clock_ms(store: &Store) -> Result<i64, Error> {
    Ok(clock_us(store).await? / 1_000)
}

/// The database's time, in microseconds since 1970.
pub(crate) async fn clock_us(store: &Store) -> Result<i64, Error> {
    store.query(sql!("now.sql")).await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A program and an admin function of different releases pass this text to each other.
    #[test]
    fn the_cutoff_of_a_count_keeps_its_text() {
        let counted = Cutoff::Counted { at_us: 9, last_id: 7, next_xid: 3 };
        for (cutoff, text) in [(counted, "9:7:3"), (counted.with_every_id(), "9:7:0")] {
            assert_eq!(String::from(cutoff), text);
            assert_eq!(Cutoff::try_from(text.to_owned()), Ok(cutoff));
        }
        for wrong in ["9", "9:7", "9:7:3:1", "-9:7:3", "-9:7:0", "9:7:-3"] {
            assert!(Cutoff::try_from(wrong.to_owned()).is_err(), "{wrong}");
        }
    }
}
