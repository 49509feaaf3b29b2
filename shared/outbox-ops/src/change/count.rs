//! The count of a redrive or a discard. It is the reply to a dry run, and limits the change that
//! the operator then confirms.

use std::collections::BTreeSet;

use outbox_store::Store;
use outbox_store::statement::sql;
use serde::{Deserialize, Serialize};

use super::{Operation, criteria};
use crate::change::action::Action;
use crate::change::dead::{DeadCount, count_dead};
use crate::change::kind::{Change, Takes};
use crate::change::pending::{PendingCount, count_pending};
use crate::change::type_counts::TypeCounts;
use crate::failure::VerbError;
use crate::moment::optional_time;
use crate::selection::MessageSelection;
use crate::selection::criteria::{Criteria, select};
use crate::selection::cutoff::{Cutoff, read_cutoff};

/// What a redrive or a discard would select.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Preview {
    /// How many messages.
    pub matched: i64,
    /// The dead ones by destination and code.
    pub dead_letters: Vec<DeadCount>,
    /// The pending ones by destination.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending: Vec<PendingCount>,
    /// The same messages by type. It is left out if counting the types took too long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional))]
    pub types: Option<TypeCounts>,
    /// For a discard or a move of dead messages: how many waiting ones they hold, and no other dead
    /// message does. It is left out if they could not be counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional))]
    pub releases_held: Option<u64>,
    /// For pending messages: how many of them are scheduled for later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled: Option<u64>,
    /// When the last of the scheduled ones is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional))]
    pub last_scheduled_at: Option<String>,
    /// For pending messages: the matches that it leaves out, because they are attempted or claimed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<u64>,
    /// Pass it on with the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub counted: Option<Cutoff>,
    /// If the selection has ages: the same with the times that were counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional))]
    pub selection: Option<MessageSelection>,
}

impl Operation {
    /// The dry run of that action.
    pub(crate) async fn preview(
        &self,
        store: &Store,
        action: Action,
    ) -> Result<Preview, VerbError> {
        self.check(action)?;
        self.count_for(self.change(action), store).await
    }

    async fn count_for(&self, change: Change, store: &Store) -> Result<Preview, VerbError> {
        store.check_version().await?;
        self.selection.check_now(store).await?;
        // The cutoff is read first, so that the count sees every message that the change may take.
        let cutoff = read_cutoff(store).await?;
        let with_times = self.selection.fixed_at(cutoff.at_us() / 1_000);
        let criteria = criteria(&with_times).up_to(cutoff.while_counting());

        let mut preview = Preview {
            selection: (with_times != self.selection).then_some(with_times),
            counted: Some(cutoff),
            ..Preview::default()
        };
        if change.takes() == Takes::Dead {
            let counts = with_types_if_in_time(|types| count_dead(store, &criteria, types)).await?;
            preview.matched = counts.by_code.iter().map(|count| count.messages).sum();
            preview.dead_letters = counts.by_code;
            preview.types = counts.types;
            if change == Change::Discard(Takes::Dead) || self.to.is_some() {
                preview.releases_held = count_released(store, &criteria, self.to.as_deref()).await;
            }
            return Ok(preview);
        }

        let criteria = Criteria { with_claimed: true, ..criteria };
        let tried = change.takes() == Takes::Unclaimed;
        let counts =
            with_types_if_in_time(|types| count_pending(store, &criteria, tried, types)).await?;
        preview.matched = counts.by_destination.iter().map(|count| count.messages).sum();
        preview.pending = counts.by_destination;
        preview.types = counts.types;
        preview.scheduled = Some(counts.n_scheduled);
        preview.last_scheduled_at = optional_time(counts.last_scheduled_ms);
        preview.skipped = Some(counts.n_left_out);
        let ids: BTreeSet<_> = self.selection.ids().iter().collect();
        if !ids.is_empty() && usize::try_from(preview.matched) == Ok(ids.len()) {
            preview.counted = Some(cutoff.with_every_id());
        }
        Ok(preview)
    }

    /// The operation for only the messages of its dry run. Others arrive, die and fall due while
    /// the operator reads the count.
    #[must_use]
    pub fn as_counted(&self, preview: &Preview) -> Self {
        let selection = preview.selection.as_ref().unwrap_or(&self.selection).clone();
        Self { selection, counted: preview.counted, ..self.clone() }
    }
}

/// Counts with the types, and once more without them if the server cancels that. A million different
/// types make a count several times slower, and must not keep an operator from confirming a change.
async fn with_types_if_in_time<T, F>(count: impl Fn(bool) -> F) -> Result<T, outbox_store::Error>
where
    F: Future<Output = Result<T, outbox_store::Error>>,
{
    match count(true).await {
        Err(error) if error.is_cancelled() => count(false).await,
        counted => counted,
    }
}

/// `None` if the query fails. It may time out behind a few dead messages that hold millions, and
/// the operator must still be able to confirm the change.
async fn count_released(store: &Store, criteria: &Criteria, to: Option<&str>) -> Option<u64> {
    let n_released: i64 =
        select(store, criteria, sql!("count/releases_held.sql", to)).await.ok()?;
    Some(n_released.unsigned_abs())
}
