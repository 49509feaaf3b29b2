//! Finds out whether an idle connection is alive. It may have died unnoticed during a freeze.

use std::time::Duration;

use futures_util::TryStreamExt;
use tokio_postgres::{Client, SimpleQueryStream};

/// A connection that was used within this time counts as alive. No firewall or pooler closes one
/// sooner.
pub const TRUSTED_FOR: Duration = Duration::from_secs(1);

const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Sends a ping, and waits for its answer.
pub async fn is_alive(client: &Client) -> bool {
    Ping::send(client).await.gets_answer().await
}

/// An empty query. Statements can follow it in the same round trip.
pub(super) struct Ping(Option<SimpleQueryStream>);

impl Ping {
    pub(super) async fn send(client: &Client) -> Self {
        Self(client.simple_query_raw("").await.ok())
    }

    pub(super) async fn gets_answer(self) -> bool {
        let Some(answer) = self.0 else { return false };
        matches!(
            tokio::time::timeout(ANSWER_WITHIN, answer.try_collect::<Vec<_>>()).await,
            Ok(Ok(_))
        )
    }
}
