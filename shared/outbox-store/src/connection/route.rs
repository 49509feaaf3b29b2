//! What lies between a connection and the server, and so whether it can have prepared statements.

use futures_util::future;
use tokio_postgres::Client;

use super::direct::is_direct;
use super::session::{Route, SessionPooler, Sessions};
use super::settings::BEGIN_GUARDED;
use crate::error::Error;

const IS_RENAMED: &str = include_str!("is_renamed.sql");

impl Route {
    pub(super) async fn of(client: &Client, sessions: &Sessions) -> Result<Self, Error> {
        if is_direct(client).await? {
            return Ok(Self::Direct);
        }
        if matches!(sessions.session_pooler(), SessionPooler::Declared | SessionPooler::Confirmed) {
            return Ok(Self::SessionPooler);
        }
        if !sessions.may_test_pooler() {
            return Ok(Self::OtherPooler);
        }
        let is_tracking = renames_statements(client).await;
        if matches!(is_tracking, Ok(true)) {
            return Ok(Self::TrackingPooler);
        }
        sessions.note_failed_pooler_test();
        is_tracking.map(|_| Self::OtherPooler)
    }
}

/// Prepares a statement, and looks up its name in the session. A pooler that tracks statements has
/// to give them names of its own.
///
/// The statement never runs by its name, and is closed before the transaction gives up the session.
async fn renames_statements(client: &Client) -> Result<bool, Error> {
    let (opened, statement, rows) = future::join3(
        client.batch_execute(BEGIN_GUARDED),
        client.prepare(IS_RENAMED),
        client.query_typed(IS_RENAMED, &[]),
    )
    .await;
    // Preparing fails if another client has left the same name in the session.
    let is_prepared = statement.is_ok();
    drop(statement);
    let ended = client.batch_execute("ROLLBACK").await;
    opened.and(ended)?;
    Ok(is_prepared && rows.is_ok_and(|rows| rows[0].get("is_renamed")))
}
