//! Expire: mark messages dead that are older than their destination's `max_age`.

use std::time::Duration;

use outbox::ClaimToken;

use crate::error::Error;
use crate::statement::sql;
use crate::store::Store;

/// The messages whose age to check.
#[derive(Clone, Copy, Debug)]
pub enum Candidates<'a> {
    /// The oldest that no relay holds. If a destination has this many expired ones, it may have
    /// more.
    Oldest(u16),
    /// These unsent messages of a claim.
    Claimed(ClaimToken, &'a [i64]),
}

impl Store {
    /// Marks the candidates dead that are too old by the database's clock. Returns the id and
    /// destination of each.
    pub async fn expire(
        &self,
        max_ages: &[(String, Duration)],
        candidates: Candidates<'_>,
    ) -> Result<Vec<(i64, String)>, Error> {
        let seconds = |age: &Duration| i64::try_from(age.as_secs()).unwrap_or(i64::MAX);
        let (names, max_ages): (Vec<_>, Vec<_>) =
            max_ages.iter().map(|(name, age)| (name, seconds(age))).unzip();
        let (limit, token, ids) = match candidates {
            Candidates::Oldest(limit) => (i32::from(limit), None, &[][..]),
            Candidates::Claimed(token, ids) => (0, Some(token.as_uuid()), ids),
        };
        self.guarded(sql!("expire.sql", names, max_ages, limit, token, ids)).await
    }
}
