//! Row security that hides rows from the programs. Postgres reports no error for those, so an outbox would only look empty.

use tokio_postgres::types::Type;

use crate::error::Error;
use crate::schema::catalog::TABLES;
use crate::store::Store;

/// A table of which a role may not see every row.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HiddenRows {
    /// The table's name, without the schema.
    pub table: String,
    /// The role.
    pub role: String,
    /// Whether that is this connection's role.
    pub is_login: bool,
    /// Whether it owns the table, which has FORCE ROW LEVEL SECURITY.
    pub is_owner: bool,
    /// The SQL that shows all rows to the role.
    pub statement: String,
}

impl Store {
    /// Where row security hides rows from this login, from the relay's or the operators' role, or from the owner.
    #[doc(hidden)]
    pub async fn hidden_rows(&self) -> Result<Vec<HiddenRows>, Error> {
        let schema = self.schema.name();
        let params = [(&schema as _, Type::TEXT), (&*TABLES as _, Type::TEXT_ARRAY)];
        let rows = self.query(include_str!("hidden_rows.sql"), &params).await?;
        let hidden = rows.iter().map(|row| HiddenRows {
            table: row.get("table_name"),
            role: row.get("role_name"),
            is_login: row.get("is_login"),
            is_owner: row.get("is_owner"),
            statement: row.get("statement"),
        });
        Ok(hidden.collect())
    }
}
