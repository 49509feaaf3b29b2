//! Activity: what relays and purges did lately, from their reports in `outbox.run`. It reads no
//! message.
//!
//! Times are in milliseconds since 1970, by the database's clock.

use outbox_store::statement::{Row, sql};
use outbox_store::{Error, Store};

/// With steps of a minute, the chart shows an hour.
const N_STEPS: i32 = 60;

/// Sums the recorded runs in 60 steps of that length, which is at least a second. Returns the
/// steps, and the latest runs. With a destination, the steps count only its messages.
pub(crate) async fn activity_rows(
    store: &Store,
    destination: Option<&str>,
    step_seconds: u32,
) -> Result<[Vec<Row>; 2], Error> {
    let step_seconds = i64::from(step_seconds.max(1));
    let steps = sql!("activity.sql", step_seconds, N_STEPS, destination);
    store.guarded_each([steps, sql!("recent_runs.sql")]).await
}
