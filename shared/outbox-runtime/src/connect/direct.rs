//! A connection that keeps one session of the server. Migrations and benches need that, because
//! they hold a session lock.

use tokio_postgres::Client;

use crate::connect::classify::{Answer, classify};
use crate::connect::connector::Connector;
use crate::connect::credentials;
use crate::connect::database::connect;
use crate::connect::error::Error;
use crate::connect::explain::explain_failure;
use crate::settings::Database;

/// One connection to the server itself, or through a pooler in session mode if a setting allows it.
///
/// # Errors
/// [`Error::Pooled`] if any other pooler answers; else as [`connect`].
///
/// # Cancellation
/// Leaves nothing behind: a half-open connection is closed.
pub async fn connect_directly(database: &Database) -> Result<Client, Error> {
    if database.migrates_through_pooler {
        return Box::pin(through_session_pooler(database)).await;
    }
    // A server remembers this startup option. A pooler refuses or drops it, in any mode.
    let mut marked = database.clone();
    marked.parameters.add_startup_setting("outbox.direct=on");

    let connector = Connector::new(&marked, credentials::of(database))?;
    let (client, _task) = connector.open().await.map_err(|error| {
        if classify(&error).is(Answer::OptionRefused) {
            pooled(database)
        } else {
            explain_failure(database, &error)
        }
    })?;
    let asked = client.query_typed("SELECT current_setting('outbox.direct', true)", &[]).await;
    let rows = asked.map_err(|error| explain_failure(database, &error))?;
    match rows[0].get(0) {
        Some("on") => Ok(client),
        _ => Err(pooled(database)),
    }
}

async fn through_session_pooler(database: &Database) -> Result<Client, Error> {
    let client = connect(database).await?;
    let other = connect(database).await?;
    match tokio::time::timeout(database.connect_timeout, keeps_session(&client, &other)).await {
        Ok(Ok(true)) => Ok(client),
        Ok(Ok(false)) => Err(pooled(database)),
        Ok(Err(error)) => Err(explain_failure(database, &error)),
        Err(_) => Err(Error::Busy {
            database: database.to_string(),
            problem: "the pooler must have two free sessions; raise its pool size".to_owned(),
        }),
    }
}

/// A transaction pooler gives our session to the other client, or gives us another one. A busy one
/// may pass by chance, so this catches a wrong setting but can't replace it.
async fn keeps_session(client: &Client, other: &Client) -> Result<bool, tokio_postgres::Error> {
    let ours = session_id(client).await?;
    other.batch_execute("BEGIN").await?;
    let is_kept = session_id(other).await? != ours && session_id(client).await? == ours;
    other.batch_execute("ROLLBACK").await?;
    Ok(is_kept)
}

async fn session_id(client: &Client) -> Result<i32, tokio_postgres::Error> {
    Ok(client.query_typed("SELECT pg_backend_pid()", &[]).await?[0].get(0))
}

fn pooled(database: &Database) -> Error {
    Error::Pooled { database: database.to_string() }
}
