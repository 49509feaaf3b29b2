//! Facts about what can harm an outbox even though every statement works.

use tokio_postgres::types::Type;

use crate::error::Error;
use crate::store::Store;

/// A fact about the database. `checkup.sql` lists the kinds.
#[derive(Clone, Debug, PartialEq, Eq)]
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
        let schema = self.schema.name();
        let rows = self.query(include_str!("checkup.sql"), &[(&schema, Type::TEXT)]).await?;
        let facts = rows.iter().map(|row| Fact {
            aspect: row.get("aspect"),
            name: row.get("name"),
            value: row.get("value"),
        });
        Ok(facts.collect())
    }
}
