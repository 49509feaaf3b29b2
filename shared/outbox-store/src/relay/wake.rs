//! Delayed wakes: when the relay is needed next, and which wakes are on their way.

use std::time::Duration;

use super::holds::NEXT_WAKE_HOLD_ENDS;
use super::unordered::NEXT_WAKE_UNORDERED;
use crate::connection::pooled::IfAbandoned;
use crate::error::Error;
use crate::statement::{params, sql};
use crate::store::Store;

/// A delayed wake that the relay should send to itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NextWake {
    /// From a second to a day.
    pub delay: Duration,
    /// Identifies the wake. Pass it to [`Store::next_wake`] when the wake has arrived.
    pub key: i64,
}

impl Store {
    /// Returns the wake that these destinations need, unless one is on its way. `arrived` is the
    /// key of the wake that started this run. `n_futile` counts the delayed wakes in a row that
    /// achieved nothing. The wait for due messages doubles with it, up to 17 minutes.
    pub async fn next_wake(
        &self,
        destinations: &[String],
        arrived: Option<i64>,
        n_futile: u8,
    ) -> Result<Option<NextWake>, Error> {
        // A new connection would take longer to plan the statement below than to send a message.
        if arrived.is_none() && self.is_idle().await? {
            return Ok(None);
        }

        let arrived = arrived.unwrap_or(0);
        let wait_seconds = (1_i64 << n_futile.min(13)) / 8;
        let (ordered, unordered) = self.split_by_order(destinations);
        let with_limit = |name| Some((name, *self.hold_limits.get(name)?));
        let (limited, limits): (Vec<&str>, Vec<i64>) =
            ordered.into_iter().filter_map(with_limit).unzip();
        let of_all = sql!("next_wake.sql", destinations, arrived, wait_seconds);
        let of_unordered = params![unordered, arrived, wait_seconds];
        let of_holds = params![limited, arrived, wait_seconds, limits];
        let mut statements = vec![of_all];
        if !unordered.is_empty() {
            statements.push((&NEXT_WAKE_UNORDERED, of_unordered));
        }
        if !limited.is_empty() {
            statements.push((&NEXT_WAKE_HOLD_ENDS, of_holds));
        }

        let answers = self.prepared_all(&statements, IfAbandoned::Cancel).await?;
        let earliest = answers.iter().flatten().min_by_key(|row| row.get::<_, i64>("key"));
        Ok(earliest.map(|row| NextWake {
            delay: Duration::from_secs(row.get::<_, i64>("delay_seconds").unsigned_abs()),
            key: row.get("key"),
        }))
    }

    /// Records a wake. Call it after sending: a crash in between then costs an extra wake, not a
    /// missing one.
    pub async fn wake_sent(&self, wake: NextWake) -> Result<(), Error> {
        self.prepared([sql!("wake_sent.sql", wake.key)]).await.map(drop)
    }
}
