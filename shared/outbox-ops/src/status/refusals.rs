//! Relays that a destination has refused, because it keeps another target.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, RefusedTarget, Store};

/// A destination's latest refusal.
#[derive(Clone, Debug, FromRow!)]
pub(super) struct Refusal {
    #[derive_args(with = RefusedTarget::from_row)]
    pub(super) refused: RefusedTarget,
    pub(super) seconds_ago: f64,
    /// Whether only refused relays have run since the refusals began.
    pub(super) lacks_relay: bool,
}

impl Refusal {
    pub(super) async fn find(store: &Store) -> Result<Vec<Self>, Error> {
        store.query(sql!("refusals.sql")).await
    }
}
