//! Which version of the outbox a database has.

use tokio_postgres::Client;

use crate::error::Error;
use crate::schema::name::Schema;

/// Returns 0 if there is no outbox.
pub(crate) async fn version(client: &Client, schema: &Schema) -> Result<i32, Error> {
    let function = format!("{}.schema_version()", schema.quoted());
    let exists = client.query_one("SELECT to_regprocedure($1) IS NOT NULL", &[&function]).await?;
    if !exists.get::<_, bool>(0) {
        return Ok(0);
    }
    Ok(client
        .query_one(&schema.statement(include_str!("../schema_version.sql")), &[])
        .await?
        .get("version"))
}
