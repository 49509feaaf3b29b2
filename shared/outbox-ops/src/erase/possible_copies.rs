//! The copies with new ids that an erasure by id can't see. Such a copy doesn't name its original,
//! so each replay is judged by its filters and its time.
//!
//! The archive may be the only place that still describes the original, and the erasure removes it
//! from there. So the audit keeps that description until the erasure is finished.

use std::collections::BTreeSet;

use macro_rules_attribute::derive;
use outbox_runtime::advice::Command;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Erase;
use super::state::ErasureState;
use crate::failure::VerbError;
use crate::moment::time;

/// A later run names the others.
const MOST_NAMED: usize = 20;

/// Judges the replays once the program has searched the archives. The reply has a sentence for each
/// copy that may be left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PossibleCopies {
    /// The request that began the erasure.
    pub erase: Erase,
    /// From the reply to its last step.
    pub state: ErasureState,
    /// The named messages in the archives, from [`ArchiveLine::summary`](crate::ArchiveLine::summary).
    pub archived: Vec<Value>,
}

#[derive(FromRow!)]
struct PossibleCopy {
    replay_id: i64,
    /// The original's id.
    id: Option<i64>,
    is_in_table: bool,
    destination: Option<String>,
    message_type: Option<String>,
    created_ms: Option<i64>,
    original: Option<Value>,
}

impl PossibleCopies {
    pub(crate) async fn run(&self, store: &Store, actor: &str) -> Result<Vec<String>, VerbError> {
        self.erase.check()?;
        store.check_version().await?;
        Ok(self.erase.possible_copies(store, actor, &self.state, &self.archived).await?)
    }
}

impl Erase {
    pub(super) async fn possible_copies(
        &self,
        store: &Store,
        actor: &str,
        state: &ErasureState,
        archived: &[Value],
    ) -> Result<Vec<String>, Error> {
        let Some(named) = state.named.as_ref().filter(|named| named.has_new_id_replays) else {
            return Ok(Vec::new());
        };
        let (messages, archived) = (json!(named.messages), json!(archived));
        let mut filters = self.record(state, false);
        filters["message_group"] = json!(self.selection.message_group);
        filters["correlation_id"] = json!(self.selection.correlation_id);
        let search = sql!("possible_copies.sql", messages, archived, filters);
        let mut copies: Vec<PossibleCopy> = store.guarded(search).await?;

        let mut originals: Vec<_> = copies.iter().filter_map(|it| it.original.clone()).collect();
        originals.dedup();

        // The search of the table has compared its copies with the originals that are there.
        copies.retain(|copy| {
            if state.erased.has_places() {
                copy.id.is_none_or(|id| !named.seen_copies.contains(&(copy.replay_id, id)))
            } else {
                !copy.is_in_table && named.replays_in_table.contains(&copy.replay_id)
            }
        });

        // A purge may take the original, and a copy that the search has named, before the next run.
        let is_unfinished = !copies.is_empty() || !state.erased.left.is_empty();
        if !self.dry_run && is_unfinished && !originals.is_empty() {
            self.erase(store, actor, &[], Some(json!({ "originals": originals })), state).await?;
        }
        let sentences: BTreeSet<_> = copies.iter().map(PossibleCopy::in_words).collect();
        Ok(sentences.into_iter().take(MOST_NAMED).collect())
    }
}

impl PossibleCopy {
    fn in_words(&self) -> String {
        let start = format!("replay {} may have made a copy with a new message id", self.replay_id);
        let (Some(message_type), Some(created_ms)) = (&self.message_type, self.created_ms) else {
            return format!(
                "{start}, and the original is gone. Check the id. Erase the copy by its group, or \
                 by type and time, and then mark this erasure as finished \
                 (docs/operating/erasure.md#if-it-exits-1)"
            );
        };
        let mut erase = Command::new("erase");
        if let Some(destination) = &self.destination {
            erase = erase.option("destination", destination);
        }
        let erase = erase.option("type", message_type);
        let erase = erase.option("since", time(created_ms)).option("until", time(created_ms));
        format!(
            "{start}. Erase it by its time of enqueue, and then repeat this erasure. That also erases \
             all messages of this type from the same transaction, so check the count, and add \
             --group or --correlation-id if you can: {}",
            erase.because("a replay's copy")
        )
    }
}
