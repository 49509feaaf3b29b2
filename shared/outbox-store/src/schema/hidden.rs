//! Row security that hides rows from the programs. Postgres reports no error for those, so an
//! outbox would only look empty.

use std::sync::atomic::Ordering;

use macro_rules_attribute::derive;
use tokio_postgres::Row;

use crate::error::Error;
use crate::schema::catalog::TABLES;
use crate::statement::{FromRow, sql};
use crate::store::Store;

/// A table of which a role may not see every row.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
pub struct HiddenRows {
    /// The table's name, without the schema.
    #[derive_args(column = "table_name")]
    pub table: String,
    /// The role.
    #[derive_args(column = "role_name")]
    pub role: String,
    /// Whether that is this connection's role.
    pub is_login: bool,
    /// Whether it owns the table, which has FORCE ROW LEVEL SECURITY.
    pub is_owner: bool,
    /// The SQL that shows all rows to the role.
    pub statement: String,
}

impl Store {
    /// Where row security hides rows from this login, from the relay's or the operators' role, or
    /// from the owner.
    pub async fn hidden_rows(&self) -> Result<Vec<HiddenRows>, Error> {
        self.query(sql!("hidden_rows.sql", self.schema(), *TABLES)).await
    }

    /// The SQL that shows this login all messages, if row security may hide any from it. It makes
    /// a query only if the last poll found that row security applies.
    pub async fn hidden_messages(&self) -> Result<Option<String>, Error> {
        if !self.has_row_security.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let mut hidden = self.hidden_rows().await?.into_iter();
        Ok(hidden.find(|of| of.is_login && of.table == "message").map(|of| of.statement))
    }

    /// Takes the answer of `bookmark_state.sql` or `unfinished.sql`.
    pub(crate) fn note_row_security(&self, rows: &[Row]) {
        self.has_row_security.store(rows[0].get("has_row_security"), Ordering::Relaxed);
    }
}
