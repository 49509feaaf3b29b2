//! Relays record the destinations of their settings, so that operators see idle ones too.

use std::collections::BTreeSet;

use outbox::Destinations;

use super::unordered::unordered_names;
use crate::error::Error;
use crate::statement::{param, sql};
use crate::store::Store;

impl Store {
    /// Records each destination's target, `claim_check` and `ordered_groups`, and the time. It also
    /// confirms the places for large bodies, and ends the holds on unordered groups. Returns
    /// `false` if it skipped a locked destination, or the database takes no writes.
    pub async fn record_targets(&self, destinations: &Destinations) -> Result<bool, Error> {
        let (names, targets): (Vec<&str>, Vec<&str>) =
            destinations.iter().map(|it| (it.name.as_str(), it.target.address())).unzip();
        let places =
            destinations.iter().map(|it| Some(it.claim_check.as_ref()?.location.to_string()));
        let places: Vec<_> = places.collect();
        let unordered: Vec<_> = unordered_names(destinations).collect();

        // The places come first and in order, so that this can't deadlock with another relay or
        // with `record_identity`.
        let distinct_places: BTreeSet<_> = places.iter().flatten().collect();
        let of_places: Vec<_> =
            distinct_places.into_iter().map(|place| [param(&"bodies"), param(place)]).collect();
        let record_place = include_str!("../identity/record_place.sql");
        let record_targets = sql!("record_targets.sql", names, targets, places, unordered);
        let end_holds = sql!("end_holds.sql", unordered);
        let mut statements: Vec<_> = of_places.iter().map(|it| (record_place, &it[..])).collect();
        statements.push(record_targets);
        if !unordered.is_empty() {
            statements.push(end_holds);
        }

        let answers = match self.guarded_all(&statements).await {
            Err(error) if error.is_read_only() => return Ok(false),
            answer => answer?,
        };
        let n_recorded: i64 = answers[of_places.len()][0].get("n_recorded");
        Ok(usize::try_from(n_recorded) == Ok(names.len()))
    }
}
