//! Turns the setting, its file or its query into a list of sources.

use std::sync::Arc;
use std::time::Duration;

use outbox_runtime::advice::Failure;
use outbox_runtime::settings::{SourceList, SourceRole, Sources};
use outbox_runtime::{ClosablePool, Database, describe};
use outbox_store::ListedSource;
use serde_json::Value;

use crate::listing::{Listing, Outbox};

/// Longer than the query's own time limit, so that it ends only a connection that is silent.
const ANSWER_WITHIN: Duration = Duration::from_secs(15);

const SYNTAX_ERROR: &str = "42601";

/// A query runs on `base`. The sources get `base` and `schema`, except for what they name
/// themselves.
pub(crate) struct ListReader {
    pub(crate) sources: Sources,
    pub(crate) base: Database,
    pub(crate) schema: String,
    pub(crate) role: SourceRole,
}

impl ListReader {
    /// `connect` is awaited only for a query. It returns a pool on `base`, and a guard that is kept
    /// until the pool is closed.
    pub(crate) async fn entries<G>(
        &self,
        connect: impl Future<Output = Result<(ClosablePool, G), Failure>>,
    ) -> Result<Vec<Value>, Failure> {
        let unlisted = |it| Failure::usage(format!("cannot list the sources: {it}"));
        let entries = match self.sources.list().map_err(unlisted)? {
            SourceList::Entries(entries) => entries,
            SourceList::Query(query) => {
                let rows = async {
                    let (pool, _guard) = connect.await?;
                    self.query(pool, &query).await
                };
                Box::pin(rows).await.map_err(|failure| Failure {
                    message: format!("cannot run the query of OUTBOX_SOURCES: {}", failure.message),
                    ..failure
                })?
            }
        };

        if entries.len() > Sources::MAX {
            let limit = Sources::MAX;
            return Err(Failure::usage(format!(
                "there are over {limit} sources; divide them among several stacks or services"
            )));
        }
        Ok(entries)
    }

    pub(crate) fn listing(
        &self,
        entries: Vec<Value>,
        listed: impl Fn(&Outbox) -> Option<Arc<dyn ListedSource>>,
    ) -> Listing {
        Listing::of(entries, &self.base, &self.schema, self.role, listed)
    }

    async fn query(&self, pool: ClosablePool, query: &str) -> Result<Vec<Value>, Failure> {
        let limit = i64::try_from(Sources::MAX + 1).unwrap_or(i64::MAX);
        let rows = tokio::time::timeout(ANSWER_WITHIN, pool.read_catalogue(query, limit)).await;
        pool.close().await;
        let rows = rows.unwrap_or(Err(outbox_store::Error::Timeout(ANSWER_WITHIN)));
        let rows = rows.map_err(|error| match error.code() {
            // The server quotes the query, which may hold a password.
            SYNTAX_ERROR => Failure::usage(
                "it has a syntax error; try it in psql, and leave out any comment after its end",
            ),
            _ => describe(&self.base, &error).into(),
        })?;
        Ok(rows.into_iter().map(|row| serde_json::from_str(&row).unwrap_or_default()).collect())
    }
}
