//! The count of a redrive or a discard. It is the reply to a dry run, and limits the change that
//! the operator then confirms.

use std::collections::BTreeSet;

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Json, Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};

use crate::change::Operation;
use crate::change::action::Action;
use crate::change::check::ALREADY_THERE;
use crate::change::kind::{Change, Takes};
use crate::dead::DeadCount;
use crate::failure::VerbError;
use crate::json::is_default;
use crate::moment::optional_time;
use crate::pause::paused_among;
use crate::selection::MessageSelection;
use crate::selection::criteria::{Criteria, select};
use crate::selection::cutoff::{Cutoff, read_cutoff};

/// What a redrive or a discard would select.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Preview {
    /// How many messages. A move takes at most these, because it keeps groups in order.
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
    /// For a move: the matches that it leaves out, because they have that destination already.
    #[serde(default, skip_serializing_if = "is_default")]
    pub already_there: u64,
    /// For a redrive: the matches that it leaves out, because they have expired.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expired: u64,
    /// For a redrive: the matches that it leaves out, because they were erased.
    #[serde(default, skip_serializing_if = "is_default")]
    pub erased: u64,
    /// For a redrive: the destinations where the messages would wait for a pause to end.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub paused_destinations: BTreeSet<String>,
    /// Pass it on with the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub counted: Option<Cutoff>,
    /// If the selection has ages: the same with the times that were counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(optional))]
    pub selection: Option<MessageSelection>,
}

/// Pending messages of one destination.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct PendingCount {
    /// The destination's logical name.
    pub destination: String,
    /// How many.
    #[derive_args(column = "n_messages")]
    pub messages: i64,
    /// How long ago the oldest of them was enqueued, in seconds.
    pub oldest_seconds: f64,
}

/// The ten largest types of a count, and the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct TypeCounts {
    /// Largest first. Types of the same size are in order of name.
    pub largest: Vec<TypeCount>,
    /// How many further types there are.
    pub other_types: u64,
    /// How many messages those have.
    pub other_messages: u64,
}

/// Messages of one type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct TypeCount {
    /// As the producer wrote it, so it may have any character.
    pub message_type: String,
    /// How many.
    pub messages: u64,
}

impl Operation {
    /// The dry run of that action.
    pub(crate) async fn preview(
        &self,
        store: &Store,
        action: Action,
    ) -> Result<Preview, VerbError> {
        let mut preview = Box::pin(self.count_selected(store, action)).await?;
        if action == Action::Redrive {
            let dead = preview.dead_letters.iter().map(|count| &count.destination);
            let found = dead.chain(preview.pending.iter().map(|count| &count.destination));
            let names: BTreeSet<String> =
                found.map(|name| self.to.as_ref().unwrap_or(name)).cloned().collect();
            preview.paused_destinations = Box::pin(paused_among(store, names)).await;
        }
        Ok(preview)
    }

    async fn count_selected(&self, store: &Store, action: Action) -> Result<Preview, VerbError> {
        self.check(action)?;
        store.check_version().await?;
        self.selection.check_now(store).await?;
        // The cutoff is read first, so that the count sees every message that the change may take.
        let cutoff = read_cutoff(store).await?;
        let selection = self.selection.fixed_at(cutoff.at_us() / 1_000);
        let with_times = (selection != self.selection).then(|| selection.clone());
        let criteria =
            Self { selection, ..self.clone() }.criteria_for(action).up_to(cutoff.while_counting());

        let change = self.change(action);
        let already_there = Box::pin(count_already_there(store, &criteria, change)).await?;
        if change.takes() == Takes::Dead {
            let skips_erased = action == Action::Redrive;
            let mut dead =
                with_types_if_in_time(|types| count_dead(store, &criteria, skips_erased, types))
                    .await?;
            if change == Change::Discard(Takes::Dead) || self.to.is_some() {
                dead.releases_held = count_released(store, &criteria, self.to.as_deref()).await;
            }
            return Ok(Preview {
                already_there,
                counted: Some(cutoff),
                selection: with_times,
                ..dead
            });
        }

        let criteria = Criteria { with_claimed: true, ..criteria };
        let tried = change.takes() == Takes::Unclaimed;
        let waiting =
            with_types_if_in_time(|types| count_waiting(store, &criteria, tried, types)).await?;
        let ids: BTreeSet<_> = self.selection.ids().iter().collect();
        let has_every_id = !ids.is_empty() && usize::try_from(waiting.matched) == Ok(ids.len());
        let counted = Some(if has_every_id { cutoff.with_every_id() } else { cutoff });
        Ok(Preview { already_there, counted, selection: with_times, ..waiting })
    }

    /// The operation for only the messages of its dry run. Others arrive, die and fall due while
    /// the operator reads the count.
    #[must_use]
    pub fn as_counted(&self, preview: &Preview) -> Self {
        let selection = preview.selection.as_ref().unwrap_or(&self.selection).clone();
        Self { selection, counted: preview.counted, ..self.clone() }
    }
}

/// Counts the selected dead messages, and in the same scan those that a redrive leaves out.
async fn count_dead(
    store: &Store,
    criteria: &Criteria,
    skips_erased: bool,
    with_types: bool,
) -> Result<Preview, Error> {
    let skipped_code = criteria.except_code;
    let with_expired = Criteria { except_code: None, ..criteria.clone() };
    let summary = sql!("count/dead_summary.sql", with_types, skips_erased, skipped_code);
    let rows: Vec<Row> = select(store, &with_expired, summary).await?;
    let has_expired = |row: &&Row| {
        skipped_code.is_some_and(|code| row.get::<_, Option<&str>>("code") == Some(code))
    };
    let n_expired = sum(rows.iter().filter(has_expired), "n_left_out");
    let taken = rows.iter().filter(|row| row.get::<_, i64>("n_messages") > 0);
    let mut counts: Vec<_> = taken.map(DeadCount::from_row).collect();
    counts.sort_unstable_by(|a, b| (&a.destination, &a.code).cmp(&(&b.destination, &b.code)));
    Ok(Preview {
        matched: sum(&rows, "n_messages"),
        dead_letters: counts,
        expired: n_expired.unsigned_abs(),
        erased: (sum(&rows, "n_left_out") - n_expired).unsigned_abs(),
        types: with_types.then(|| types(&rows)),
        ..Preview::default()
    })
}

/// Counts the waiting messages that a change would take, and those that it would leave out.
async fn count_waiting(
    store: &Store,
    criteria: &Criteria,
    tried: bool,
    with_types: bool,
) -> Result<Preview, Error> {
    let rows: Vec<Row> =
        select(store, criteria, sql!("count/pending_summary.sql", tried, with_types)).await?;
    let taken = rows.iter().filter(|row| row.get::<_, i64>("n_messages") > 0);
    let mut pending: Vec<_> = taken.map(PendingCount::from_row).collect();
    pending.sort_unstable_by(|a, b| a.destination.cmp(&b.destination));
    let last_ms =
        rows.iter().filter_map(|row| row.get::<_, Option<i64>>("last_scheduled_ms")).max();
    Ok(Preview {
        matched: sum(&rows, "n_messages"),
        pending,
        types: with_types.then(|| types(&rows)),
        scheduled: Some(sum(&rows, "n_scheduled").unsigned_abs()),
        last_scheduled_at: optional_time(last_ms),
        skipped: Some(sum(&rows, "n_left_out").unsigned_abs()),
        ..Preview::default()
    })
}

/// Counts all unfinished matches.
pub(crate) async fn count_unfinished(store: &Store, criteria: &Criteria) -> Result<u64, Error> {
    let rows: Vec<Row> =
        select(store, criteria, sql!("count/pending_summary.sql", true, false)).await?;
    Ok((sum(&rows, "n_messages") + sum(&rows, "n_left_out")).unsigned_abs())
}

/// For a move: counts the matches that have its destination already. Refuses it if there is no other.
pub(super) async fn count_already_there(
    store: &Store,
    criteria: &Criteria,
    change: Change,
) -> Result<u64, VerbError> {
    let Some(to) = &criteria.except_destination else { return Ok(0) };
    if criteria.selection.destination.as_ref().is_some_and(|from| from != to) {
        return Ok(0);
    }
    let mut there = Criteria { except_destination: None, ..criteria.clone() };
    there.selection.destination = Some(to.clone());
    let n_there = count_matches(store, &there, change).await?;
    if n_there > 0 && count_matches(store, criteria, change).await? == 0 {
        return Err(VerbError::Usage(ALREADY_THERE.to_owned()));
    }
    Ok(n_there)
}

/// For a redrive: counts the expired matches that it leaves out.
pub(super) async fn count_expired(store: &Store, criteria: &Criteria) -> Result<u64, Error> {
    let Some(code) = criteria.except_code else { return Ok(0) };
    let mut expired = Criteria { except_code: None, ..criteria.clone() };
    expired.selection.code = Some(code.to_owned());
    Ok(count_dead(store, &expired, false, false).await?.matched.unsigned_abs())
}

/// Counts the dead matches or the unfinished ones, whichever the change is for.
pub(super) async fn count_matches(
    store: &Store,
    criteria: &Criteria,
    change: Change,
) -> Result<u64, Error> {
    if change.takes() == Takes::Dead {
        return Ok(count_dead(store, criteria, false, false).await?.matched.unsigned_abs());
    }
    count_unfinished(store, criteria).await
}

fn sum<'a>(rows: impl IntoIterator<Item = &'a Row>, column: &str) -> i64 {
    rows.into_iter().map(|row| row.get::<_, i64>(column)).sum()
}

/// Every row of a count has the same types. A count without matches has no row.
fn types(rows: &[Row]) -> TypeCounts {
    rows.first().map_or_default(|row| row.get::<_, Json<TypeCounts>>("types").0)
}

/// Counts with the types, and once more without them if the server cancels that. A million different
/// types make a count several times slower, and must not keep an operator from confirming a change.
async fn with_types_if_in_time<T, F>(count: impl Fn(bool) -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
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
