//! Relays that a destination has refused, because it keeps another target.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, RefusedTarget, Store};

/// The refusal that a destination has on record.
#[derive(Clone, Debug, FromRow!)]
pub(super) struct Refusal {
    #[derive_args(with = RefusedTarget::from_row)]
    pub(super) refused: RefusedTarget,
    /// The refused relay's name. Relays of 0.12.0 give none.
    pub(super) relay: Option<String>,
    pub(super) seconds_ago: f64,
    /// Whether a relay was refused while no other was serving the destination.
    pub(super) lacks_relay: bool,
    /// Whether every relay with the kept target has missed the poll that it promised.
    pub(super) is_relay_late: bool,
}

impl Refusal {
    pub(super) async fn find(store: &Store) -> Result<Vec<Self>, Error> {
        store.query(sql!("refusals.sql")).await
    }
}
