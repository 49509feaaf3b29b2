//! Delayed wakes: when the relay is needed next, and which wakes are on their way.

use std::time::Duration;

use tokio_postgres::types::Type;

use crate::connection::lent::IfAbandoned;
use crate::error::Error;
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
    /// Returns the wake that these destinations need, unless one is on its way. `arrived` is the key of the wake that started this run.
    /// `n_futile` counts the delayed wakes in a row that achieved nothing. The wait for due messages doubles with it, up to 17 minutes.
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
        let params = [
            (&destinations as _, Type::TEXT_ARRAY),
            (&arrived as _, Type::INT8),
            (&wait_seconds as _, Type::INT8),
        ];
        let mut statements = vec![(include_str!("next_wake.sql"), &params[..])];
        let (_, unordered) = self.split_by_order(destinations);
        let mut of_unordered = params.clone();
        of_unordered[0] = (&unordered as _, Type::TEXT_ARRAY);
        if !unordered.is_empty() {
            statements.push((include_str!("next_wake_unordered.sql"), &of_unordered));
        }
        let answers = self.kept_all(&statements, IfAbandoned::Cancel).await?;
        let earliest = answers.iter().flatten().min_by_key(|row| row.get::<_, i64>("key"));
        Ok(earliest.map(|row| NextWake {
            delay: Duration::from_secs(row.get::<_, i64>("delay_seconds").unsigned_abs()),
            key: row.get("key"),
        }))
    }

    /// Records a wake. Call it after sending: a crash in between then costs an extra wake, not a missing one.
    pub async fn wake_sent(&self, wake: NextWake) -> Result<(), Error> {
        self.guarded([(include_str!("wake_sent.sql"), &[(&wake.key, Type::INT8)])]).await?;
        Ok(())
    }
}
