//! Relays record the destinations of their settings, so that operators see idle ones too.

use outbox::{Destinations, Target};
use tokio_postgres::types::Type;

use crate::error::Error;
use crate::store::Store;

impl Store {
    /// Records each destination's target and `claim_check`, and the time. Returns `false` if it skipped a locked row, or the database
    /// takes no writes.
    ///
    /// # Errors
    /// See [`Error`].
    #[doc(hidden)]
    pub async fn record_targets(&self, destinations: &Destinations) -> Result<bool, Error> {
        let (names, targets): (Vec<&str>, Vec<&str>) =
            destinations.iter().map(|it| (it.name.as_str(), address(&it.target))).unzip();
        let places =
            destinations.iter().map(|it| Some(it.claim_check.as_ref()?.location.to_string()));
        let places: Vec<_> = places.collect();
        let params = [
            (&names as _, Type::TEXT_ARRAY),
            (&targets as _, Type::TEXT_ARRAY),
            (&places as _, Type::TEXT_ARRAY),
        ];
        let [rows] = match self.guarded([(include_str!("record_targets.sql"), &params)]).await {
            Err(error) if error.is_read_only() => return Ok(false),
            answer => answer?,
        };
        Ok(usize::try_from(rows[0].get::<_, i64>("n_recorded")) == Ok(names.len()))
    }
}

/// A queue's URL, or the ARN of a topic or bus. It holds no secret: [`Target::parse`] refuses a URL with a login or a query.
fn address(target: &Target) -> &str {
    match target {
        Target::Queue { url, .. } => url,
        Target::Topic { arn, .. } => target.bus().map_or(arn, |bus| bus.arn),
    }
}
