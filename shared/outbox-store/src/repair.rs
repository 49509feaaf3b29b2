//! Repair: what a copy of the database lacks although no migration is missing.
//!
//! `pg_dump --no-acl` leaves the rights behind, another cluster has no roles, and logical replication copies no sequences.
//! `outbox doctor` and `outbox status` find it, and `outbox migrate` carries the statements out.

use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Row};

use crate::connection;
use crate::error::Error;
use crate::queries::QUERIES;
use crate::rights::Wanted;
use crate::schema::Schema;
use crate::store::Store;

/// Something that is missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repair {
    /// Whose it is: a role, [`EVERYBODY`], or the table whose ids are behind.
    pub of: String,
    /// The statement that mends it, for the owner of the schema.
    pub statement: String,
}

/// The role of functions that are open to all and must not be.
pub const EVERYBODY: &str = "PUBLIC";

/// What a copy of the database lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repairs {
    /// Roles, and their rights.
    pub rights: Vec<Repair>,
    /// Sequences that are behind the rows of their table.
    pub ids: Vec<Repair>,
}

impl Repairs {
    /// All of them, in the order in which they are carried out.
    pub fn all(&self) -> impl Iterator<Item = &Repair> {
        self.rights.iter().chain(&self.ids)
    }
}

impl Store {
    /// Looks for missing rights and for ids that are behind. It takes an outbox of this version; what it costs does not depend
    /// on the number of messages.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn repairs(&self) -> Result<Repairs, Error> {
        let (schema, wanted) = (self.schema.name(), Wanted::of_groups());
        let params = wanted.params(&schema);
        let rights = connection::query(&self.pool, &self.sql.lacking, &params).await?;
        let rights = of_rows(&rights, "role_name");
        let ids = connection::query(&self.pool, &self.sql.ids_behind, &[]).await;
        Ok(Repairs { rights, ids: of_ids(ids)? })
    }
}

/// The same on a connection.
pub(crate) async fn repairs(client: &Client, schema: &Schema) -> Result<Repairs, Error> {
    let (name, wanted) = (schema.name(), Wanted::of_groups());
    let sql = QUERIES.lacking.render(schema);
    let rights = client.query_typed(&sql, &wanted.params(&name)).await?;
    let rights = of_rows(&rights, "role_name");
    let ids = client.query_typed(&QUERIES.ids_behind.render(schema), &[]).await;
    Ok(Repairs { rights, ids: of_ids(ids.map_err(Error::from))? })
}

/// Carries them out, each by itself.
pub(crate) async fn repair(client: &Client, schema: &Schema) -> Result<Repairs, Error> {
    let repairs = repairs(client, schema).await?;
    for Repair { statement, .. } in repairs.all() {
        match client.batch_execute(statement).await {
            // Roles belong to the cluster: another outbox of it has just made this one.
            Err(error) if is_there(&error) => {}
            done => done?,
        }
    }
    Ok(repairs)
}

fn is_there(error: &tokio_postgres::Error) -> bool {
    matches!(error.code(), Some(state) if [SqlState::DUPLICATE_OBJECT, SqlState::UNIQUE_VIOLATION].contains(state))
}

/// A login that may not look at the ids has no business with them; that it lacks the right is found by itself.
fn of_ids(rows: Result<Vec<Row>, Error>) -> Result<Vec<Repair>, Error> {
    match rows {
        Err(error) if error.is_forbidden() => Ok(Vec::new()),
        rows => Ok(of_rows(&rows?, "table_name")),
    }
}

fn of_rows(rows: &[Row], of: &str) -> Vec<Repair> {
    let repairs =
        rows.iter().map(|row| Repair { of: row.get(of), statement: row.get("statement") });
    repairs.collect()
}
