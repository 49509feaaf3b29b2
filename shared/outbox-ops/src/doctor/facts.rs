//! Facts about what can harm an outbox even though every statement works.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};

/// A fact about the database. `checkup.sql` lists the kinds.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
pub struct Fact {
    /// What kind of fact it is: `setting`, `trigger`, `login`.
    pub aspect: String,
    /// The name of the setting, trigger or login.
    pub name: String,
    /// The value.
    pub value: String,
}

/// Reads settings, users' triggers and rights. It reads only catalogs, so it also works without
/// an outbox.
pub(crate) async fn read_facts(store: &Store) -> Result<Vec<Fact>, Error> {
    store.query(sql!("checkup.sql", store.schema())).await
}
