//! A replay's dry run. It counts in steps, like the replay itself.

use std::collections::BTreeMap;
use std::time::Instant;

use outbox_runtime::advice::{Command, for_a_shell};
use outbox_store::{Identity, Store};
use serde::{Deserialize, Serialize};
use serde_with::{As, DisplayFromStr};
use uuid::Uuid;

use super::refusals;
use super::selection::ReplayPlan;
use super::{DEFAULT_REPLAY_RATE, Replay, ReplayIds, ReplaySelection, Replayed, StoredReplay};
use crate::archive_state::ArchiveState;
use crate::destinations::knows_destination;
use crate::failure::VerbError;
use crate::list::missing::first_sent;
use crate::moment::{Moment, time};
use crate::selection::walk::rest_ms;

const MOST_IN_A_STEP: usize = 50_000;

/// As many as `outbox replay --list` shows.
const LATEST_REPLAYS: i64 = 50;

/// What a replay would do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct ReplayPreview {
    /// What it selects, with fixed times.
    pub selection: ReplaySelection,
    /// How many messages it would send.
    pub matched: u64,
    /// The same for each destination that they were sent to.
    pub destinations: BTreeMap<String, u64>,
    /// The most messages per second.
    pub rate: u32,
    /// What to know before starting it, in whole sentences.
    pub notes: Vec<String>,
    /// The replay of the same request. If it is unfinished, the request continues it, and the
    /// counts are of what is left. If it has ended, the request does nothing without `again`.
    pub earlier: Option<Replayed>,
    /// It counts the messages that were sent by this time.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    pub(super) sent_by_ms: i64,
    /// The highest id that it has counted. It is a string, because JavaScript would round it.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        with = "As::<Option<DisplayFromStr>>"
    )]
    last_id: Option<i64>,
    /// With an archive: the [keys](Self::key) of the table's messages that this step has counted.
    /// The program takes them, so that it doesn't count those again in the archive.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub table_keys: Vec<u64>,
    /// For a new replay of the archive and the table: the archives that hold part of its range,
    /// each with the problem if the program doesn't find it.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub needed_archives: BTreeMap<String, String>,
    /// Set while the counts are incomplete. Send this reply back as `counted`.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rest: Option<Rest>,
}

/// What is left to count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Rest {
    plan: ReplayPlan,
    wait_ms: u64,
}

impl ReplayPreview {
    /// How long to wait before the next step, unless the counts are complete.
    pub fn wait_ms(&self) -> Option<u64> {
        self.rest.as_ref().map(|rest| rest.wait_ms)
    }

    /// The highest id of a complete count.
    pub(super) fn last_counted_id(&self) -> Option<i64> {
        self.last_id.filter(|_| self.rest.is_none())
    }

    /// A short hash of a message's two ids. A row's id alone can repeat after a restore.
    pub fn key(id: i64, message_id: Uuid) -> u64 {
        let (high, low) = message_id.as_u64_pair();
        id.cast_unsigned().wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ high ^ low
    }

    /// Counts one message.
    pub fn add(&mut self, id: i64, destination: String) {
        self.last_id = self.last_id.max(Some(id));
        self.matched += 1;
        *self.destinations.entry(destination).or_default() += 1;
    }
}

impl Replay {
    /// The first step only makes the plan, and the others count in the table. The program then
    /// counts in the archive.
    pub(crate) async fn preview(&self, store: &Store) -> Result<ReplayPreview, VerbError> {
        self.check()?;
        let Some(mut preview) = self.counted.clone() else {
            return Box::pin(self.begin(store)).await;
        };
        let Some(Rest { plan, .. }) = preview.rest.take() else { return Ok(preview) };
        let Some(range) = plan.table_range() else { return Ok(preview) };
        let started = Instant::now();
        let walked = plan.sought().walk(store, range, MOST_IN_A_STEP).await?;
        for message in walked.found {
            if plan.selection.archive.is_some() {
                preview.table_keys.push(ReplayPreview::key(message.id, message.message_id));
            }
            preview.add(message.id, message.destination);
        }
        let plan = ReplayPlan { after_id: walked.to_id, ..plan };
        preview.rest = (!walked.is_last).then(|| Rest { plan, wait_ms: rest_ms(started) });
        Ok(preview)
    }

    async fn begin(&self, store: &Store) -> Result<ReplayPreview, VerbError> {
        store.check_version().await?;
        let earlier = self.earlier(store).await?;
        let unfinished = earlier.as_ref().filter(|earlier| earlier.ended_ms.is_none());
        let plan = match unfinished {
            Some(replay) => ReplayPlan { after_id: replay.position, ..replay.plan()? },
            None => ReplayPlan::of(self.request(), self.with_table, store).await?,
        };
        let rate = self.rate.or(unfinished.map(|replay| replay.rate.unsigned_abs()));

        let identity = store.own_past().await?;
        let mut notes = notes(&plan, &identity, store).await?;
        if earlier.is_none() {
            notes.extend(refusals::check(&plan, &identity, store).await?);
        }
        let mut needed_archives = BTreeMap::new();
        if plan.table_ids.is_some() {
            if earlier.is_none() {
                needed_archives =
                    refusals::needed_archives(&plan.selection, &identity, store).await?;
            }
            notes.extend(self.table_was_replayed(store).await?);
        }
        notes.extend(self.selection.day_left_out());
        notes.extend(other_unfinished(unfinished, store).await?);
        notes.extend(copies_left_out(&plan.selection, store).await?);

        Ok(ReplayPreview {
            selection: plan.selection.clone(),
            matched: 0,
            destinations: BTreeMap::new(),
            rate: rate.unwrap_or(DEFAULT_REPLAY_RATE),
            notes,
            earlier: earlier.map(Replayed::of).transpose()?,
            sent_by_ms: plan.started_ms,
            last_id: None,
            table_keys: Vec::new(),
            needed_archives,
            rest: plan.table_range().map(|_| Rest { plan, wait_ms: 0 }),
        })
    }

    /// The operator may have added the archive after a replay that lacked it.
    async fn table_was_replayed(&self, store: &Store) -> Result<Option<String>, VerbError> {
        let Some(earlier) = Self { archive: None, ..self.clone() }.earlier(store).await? else {
            return Ok(None);
        };
        Ok((earlier.n_messages > 0 && earlier.plan()?.selection.archive.is_none()).then(|| {
            format!(
                "Replay {} has copied the table's part already, and this one copies it again. To \
                 read only the archive, add /dispatched to its address.",
                earlier.id
            )
        }))
    }
}

/// A command that differs only a little is another replay, which would send the same messages
/// again.
async fn other_unfinished(
    own: Option<&StoredReplay>,
    store: &Store,
) -> Result<Option<String>, VerbError> {
    let first_two = StoredReplay::find(store, None, None, 2).await?;
    let is_other =
        |it: &&StoredReplay| it.ended_ms.is_none() && own.is_none_or(|own| own.id != it.id);
    Ok(first_two.iter().find(is_other).map(|StoredReplay { id, .. }| {
        let list = Command::new("replay").flag("list");
        format!("Another replay, {id}, is unfinished and may select the same messages. See {list}.")
    }))
}

/// A lost queue has also lost the copies of recent replays, whose originals may be much older.
async fn copies_left_out(
    selection: &ReplaySelection,
    store: &Store,
) -> Result<Option<String>, VerbError> {
    let Some(Moment::At(since_ms)) = selection.messages.sent_since else { return Ok(None) };
    let has_copied = |replay: &&StoredReplay| {
        let Ok(ReplayPlan { selection: other, .. }) = replay.plan() else { return true };
        let sent_to = other.to.as_ref().or(other.messages.destination.as_ref());
        other != *selection
            && replay.n_messages > 0
            && replay.ended_ms.is_none_or(|ended_ms| ended_ms >= since_ms)
            && sent_to.zip(selection.messages.destination.as_ref()).is_none_or(|(a, b)| a == b)
    };

    let latest = StoredReplay::find(store, None, None, LATEST_REPLAYS).await?;
    let ids: Vec<_> = latest.iter().filter(has_copied).map(|it| it.id.to_string()).collect();
    Ok((!ids.is_empty()).then(|| {
        format!(
            "This leaves out the copies of other replays ({}). If those were lost too, repeat \
             their replays with --again. See {}.",
            ids.join(", "),
            Command::new("replay").flag("list")
        )
    }))
}

async fn notes(
    plan: &ReplayPlan,
    identity: &Identity,
    store: &Store,
) -> Result<Vec<String>, VerbError> {
    let selection = &plan.selection;
    let choices = selection.ids.map_or(vec![ReplayIds::Same, ReplayIds::New], |ids| vec![ids]);
    let mut notes: Vec<_> = choices.into_iter().map(|ids| ids.consequences().to_owned()).collect();

    if let Some(to) = &selection.to
        && !knows_destination(store, to).await?
    {
        notes.push(format!(
            "No relay has reported a destination {}, and no message has it. Check its name.",
            for_a_shell(to)
        ));
    }

    // With ids, the count shows whether any message is missing.
    if plan.table_range().is_none() {
        notes.push("This reads only the archive, and leaves out the table's messages.".to_owned());
    } else if selection.archive.is_none() && selection.messages.row_ids.is_none() {
        notes.extend(purged(selection.earliest_sent_ms(), identity, store).await?);
    }
    Ok(notes)
}

/// A note if the range begins before the table does.
async fn purged(
    since_ms: Option<i64>,
    identity: &Identity,
    store: &Store,
) -> Result<Option<String>, VerbError> {
    let first = first_sent(store).await?;
    if first.is_some() && since_ms.map(time) >= first {
        return Ok(None);
    }

    let start = first.map(|at| format!("The table starts with messages sent at {at}."));
    let archives = ArchiveState::list(store, identity).await?;
    let may_have_some = |it: &&ArchiveState| {
        let ends_before = it.until_ms.is_some_and(|until_ms| Some(until_ms) < since_ms);
        !it.is_unused && !ends_before && identity.archives.contains(&it.address)
    };
    let Some(archive) = archives.iter().find(may_have_some) else { return Ok(since_ms.and(start)) };
    Ok(Some(format!(
        "{}This leaves out purged messages. To replay those too, add --archive {}",
        start.map_or_default(|start| start + " "),
        for_a_shell(&archive.address)
    )))
}
