//! What the program requests from the database while it erases in S3.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, PlacesInS3, Store};
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

use super::Erase;
use super::named::former_body_names;
use super::state::ErasureState;
use crate::failure::VerbError;

/// The messages that some large bodies may belong to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BodyOwners {
    /// Those that are still in the table.
    pub rows: Vec<ErasureRow>,
    /// How the names of their bodies began, before a redrive gave them a new message id.
    pub former_names: Vec<String>,
}

/// A message that is still in the table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[expect(missing_docs, reason = "the columns of erasure_rows.sql")]
pub struct ErasureRow {
    pub id: i64,
    pub message_id: Uuid,
    pub destination: String,
    pub is_erased: bool,
    pub holds_group: bool,
}

/// Records the result of the program's work in S3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndErase {
    /// The request that began the erasure.
    pub erase: Erase,
    /// From the reply to its last step.
    pub state: ErasureState,
    /// What is left.
    pub end: ErasureEnd,
}

/// How an erasure ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErasureEnd {
    /// Nothing is left.
    Complete,
    /// Copies are left in these places, which the outbox has not recorded.
    LeftAt(PlacesInS3),
}

impl BodyOwners {
    pub(crate) async fn of(store: &Store, ids: &[i64]) -> Result<Self, Error> {
        let former_names = former_body_names(store, ids).await?;
        Ok(Self { rows: erasure_rows(store, ids).await?, former_names })
    }
}

impl EndErase {
    pub(crate) async fn run(&self, store: &Store, actor: &str) -> Result<(), VerbError> {
        let Self { erase, state, end } = self;
        erase.check()?;
        if erase.dry_run {
            return Err(VerbError::Usage("a dry run records no end".to_owned()));
        }
        match end {
            ErasureEnd::Complete => finish(store, state.operation).await?,
            // A record without its ids would make status advise a wider erasure.
            ErasureEnd::LeftAt(_)
                if state.named.as_ref().is_some_and(|it| it.messages.is_empty()) => {}
            ErasureEnd::LeftAt(places) => {
                erase.erase(store, actor, &[], Some(json!(places)), state).await?;
            }
        }
        Ok(())
    }
}

/// The messages among these that still exist.
pub(super) async fn erasure_rows(store: &Store, ids: &[i64]) -> Result<Vec<ErasureRow>, Error> {
    store.guarded(sql!("erasure_rows.sql", ids)).await
}

/// The purges' uploads that may be under way. See `purge/upload.rs`.
pub(crate) async fn uploads(store: &Store) -> Result<Vec<Uuid>, Error> {
    store.guarded(sql!("uploads.sql")).await
}

/// Records that the erasure has left nothing behind.
pub(super) async fn finish(store: &Store, operation: Uuid) -> Result<(), Error> {
    store.guarded(sql!("finish_erasure.sql", operation)).await
}
