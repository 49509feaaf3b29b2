//! The steps of `outbox discard --save`. The file is on the operator's machine, so the command line
//! takes them one by one.
//!
//! ```text
//! Ids ──▶ Rows, until all are in the file ──▶ the file is synced ──▶ Delete, batch after batch
//! ```
//!
//! Each row is read together with its version, and is deleted only if it still has that version.
//! So a message that is claimed, corrected, erased or redriven in between stays.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Store, TimeLimits};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use uuid::Uuid;

use crate::change::Operation;
use crate::change::action::Action;
use crate::change::kind::Takes;
use crate::failure::VerbError;
use crate::reply::Reply;
use crate::selection::criteria::select;

/// Each search reads the whole selection, so there must be few. This many ids fit Lambda's reply.
const IDS_PER_SEARCH: i64 = 100_000;

/// Lambda returns at most 6 MB.
const MAX_PAGE_BYTES: usize = 4 << 20;

/// JSON's escapes and the other columns make the lines longer than their payloads.
const MAX_PAYLOAD_BYTES_PER_PAGE: i64 = 2 << 20;

/// One step of a discard that saves its messages first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Save {
    /// The discard, as it was counted.
    pub discard: Operation,
    /// What to do now.
    pub step: SaveStep,
}

/// What a [`Save`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum SaveStep {
    /// Replies with the next ids of the selection, in ascending order, or with none at the end.
    Ids {
        /// The last id of the previous reply.
        after: i64,
    },
    /// Replies with [`RowsToSave`].
    Rows {
        /// In ascending order.
        ids: Vec<i64>,
    },
    /// Deletes one batch in one transaction, and replies with the number of deleted messages.
    Delete {
        /// The operation's id for the audit, which is the same in every batch.
        operation: Uuid,
        /// The messages that are in the file.
        saved: Vec<RowVersion>,
        /// The first message of the next batch, so that `status` can report a stopped discard.
        next_id: Option<i64>,
    },
}

/// A message, as it was when it was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowVersion {
    /// The row's id.
    pub id: i64,
    /// Changes with every write to the row.
    pub version: i64,
}

/// Those of the requested messages that the discard takes. It has no `Debug`, because it holds
/// payloads.
#[derive(Default, Serialize, Deserialize)]
pub struct RowsToSave {
    /// Each with its whole row, on one line.
    pub rows: Vec<(RowVersion, Box<RawValue>)>,
    /// The first message that didn't fit. Only the first requested one is returned whatever its
    /// size, so a reply that is too large for Lambda is always about that one.
    pub next_id: Option<i64>,
}

#[derive(FromRow!)]
struct ReadRow {
    id: i64,
    version: i64,
    /// `None` if earlier payloads have filled the page.
    line: Option<String>,
}

impl Save {
    pub(crate) async fn run(
        &self,
        store: &Store,
        actor: &str,
        limits: TimeLimits,
    ) -> Result<Reply, VerbError> {
        self.discard.check(Action::Discard)?;
        store.check_version().await?;
        let discard = &self.discard;
        match &self.step {
            SaveStep::Ids { after } => {
                let is_dead = discard.change(Action::Discard).takes() == Takes::Dead;
                let search = sql!("save/ids_to_save.sql", is_dead, after, IDS_PER_SEARCH);
                let found: Row = select(store, &discard.criteria(), search).await?;
                Ok(Reply::new(&found.get::<_, Vec<i64>>("ids")))
            }
            SaveStep::Rows { ids } => Ok(Reply::new(&read(store, discard, ids).await?)),
            SaveStep::Delete { .. } if discard.dry_run => {
                Err(VerbError::Usage("a dry run deletes nothing".to_owned()))
            }
            SaveStep::Delete { operation, saved, next_id } => {
                let batch = delete(store, discard, actor, *operation, saved, *next_id);
                let n_deleted = limits.in_time(batch).await?;
                // A deleted message may have blocked its group. An earlier wake could make the
                // relay send the messages of the next batch.
                Ok(Reply::new(&n_deleted).wake_if(n_deleted > 0 && next_id.is_none()))
            }
        }
    }
}

async fn read(
    store: &Store,
    discard: &Operation,
    ids: &[i64],
) -> Result<RowsToSave, outbox_store::Error> {
    let takes = discard.change(Action::Discard).takes();
    let (is_dead, with_tried) = (takes == Takes::Dead, takes == Takes::Unclaimed);
    let mut criteria = discard.criteria();
    criteria.selection.row_ids = Some(ids.to_vec());
    let rows = sql!("save/rows_to_save.sql", is_dead, with_tried, MAX_PAYLOAD_BYTES_PER_PAGE);
    let rows: Vec<ReadRow> = select(store, &criteria, rows).await?;

    let mut page = RowsToSave::default();
    let mut n_bytes = 0;
    for ReadRow { id, version, line } in rows {
        n_bytes += line.as_ref().map_or(0, String::len);
        let fits = n_bytes <= MAX_PAGE_BYTES || ids.first() == Some(&id);
        let Some(line) = line.filter(|_| fits) else {
            page.next_id = Some(id);
            break;
        };
        let json = RawValue::from_string(line).expect("Postgres writes valid JSON");
        page.rows.push((RowVersion { id, version }, json));
    }
    Ok(page)
}

async fn delete(
    store: &Store,
    discard: &Operation,
    actor: &str,
    operation: Uuid,
    saved: &[RowVersion],
    next_id: Option<i64>,
) -> Result<i64, outbox_store::Error> {
    let (change, reason) = (discard.change(Action::Discard), discard.reason.trim());
    let (ids, versions): (Vec<_>, Vec<_>) = saved.iter().map(|row| (row.id, row.version)).unzip();
    let mut selection = discard.for_audit(operation, next_id);
    selection["saved"] = true.into();

    if change.takes() == Takes::Dead {
        let dead = sql!("save/discard_saved_dead.sql", ids, versions, actor, selection, reason);
        return store.guarded(dead).await;
    }
    let tried = change.takes() == Takes::Unclaimed;
    let waiting =
        sql!("save/discard_saved_pending.sql", ids, versions, actor, selection, reason, tried);
    store.guarded(waiting).await
}
