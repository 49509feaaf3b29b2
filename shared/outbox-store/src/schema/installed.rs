//! Which version of the outbox a database has, and whether its schema was renamed or copied.

use tokio_postgres::Client;

use crate::error::Error;
use crate::schema::name::{SCHEMA_VERSION, Schema};

/// Returns 0 if there is no outbox.
pub(crate) async fn version(client: &Client, schema: &Schema) -> Result<i32, Error> {
    let function = format!("{}.schema_version()", schema.quoted());
    let exists = client.query_one("SELECT to_regprocedure($1) IS NOT NULL", &[&function]).await?;
    if !exists.get::<_, bool>(0) {
        return Ok(0);
    }
    match checked_version(client, schema).await {
        Err(error) if error.is_misplaced() => {
            let sql = schema.statement(include_str!("installed_version.sql"));
            Ok(client.query_one(&sql, &[]).await?.get("version"))
        }
        version => version,
    }
}

/// Whether the outbox was renamed or copied, so that its functions name another schema.
///
/// # Errors
/// It also fails if a renamed or copied outbox has a later version, because this program must not
/// install its older functions there.
pub(crate) async fn is_misplaced(client: &Client, schema: &Schema) -> Result<bool, Error> {
    let found = version(client, schema).await?;
    if found < SCHEMA_VERSION {
        return Ok(false);
    }
    match checked_version(client, schema).await {
        Err(error) if error.is_misplaced() && found == SCHEMA_VERSION => Ok(true),
        checked => checked.map(|_| false),
    }
}

async fn checked_version(client: &Client, schema: &Schema) -> Result<i32, Error> {
    let sql = schema.statement(include_str!("../schema_version.sql"));
    Ok(client.query_one(&sql, &[]).await?.get("version"))
}
