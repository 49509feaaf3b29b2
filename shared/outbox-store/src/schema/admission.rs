//! Which logins an outbox admits.
//!
//! The four roles belong to the whole server, and say what a login may do. `USAGE` on the schema
//! says in which outbox. An install gives it only to the database's owner.

use serde::{Deserialize, Serialize};
use tokio_postgres::Client;

use crate::error::Error;
use crate::schema::name::Schema;
use crate::schema::repair::EVERYBODY;
use crate::schema::rights::GROUPS;
use crate::statement::{self, sql};
use crate::store::Store;

/// Who may use an outbox, besides the owners of the outbox and of its database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admission {
    /// The outbox's schema.
    pub schema: String,
    /// The logins and groups that have `USAGE` on it, as SQL names them.
    pub admitted: Vec<String>,
}

impl Admission {
    /// Reads it from the catalogs, which needs no right.
    pub async fn read(client: &Client, schema: &Schema) -> Result<Self, Error> {
        let admitted =
            statement::query(client, schema, sql!("admission.sql", schema.name())).await?;
        Ok(Self { schema: schema.name().to_owned(), admitted })
    }

    /// The admitted roles that every team on the server shares.
    pub fn shared(&self) -> Vec<&str> {
        let is_shared =
            |name: &&str| *name == EVERYBODY || GROUPS.iter().any(|role| role.group() == *name);
        self.admitted.iter().map(String::as_str).filter(is_shared).collect()
    }
}

impl Store {
    /// As [`Admission::read`].
    pub async fn admission(&self) -> Result<Admission, Error> {
        let admitted = self.query(sql!("admission.sql", self.schema())).await?;
        Ok(Admission { schema: self.schema().to_owned(), admitted })
    }
}
