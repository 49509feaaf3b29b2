//! Facts about what can harm an outbox even though every statement works.

use macro_rules_attribute::derive;

use crate::error::Error;
use crate::statement::{FromRow, sql};
use crate::store::Store;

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

impl Store {
    /// Reads settings, users' triggers and rights. It reads only catalogs, so it also works without
    /// an outbox.
    pub async fn checkup(&self) -> Result<Vec<Fact>, Error> {
        self.query(sql!("checkup.sql", self.schema())).await
    }
}
