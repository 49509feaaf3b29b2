//! The messages that an erasure names by row id or message id, and what replays have made of them.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use macro_rules_attribute::derive;
use outbox_runtime::advice::Command;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Erased, body_name};
use crate::failure::VerbError;
use crate::selection::walk::Found;

/// A line that lists more ids is hard to read.
const MOST_LISTED_IDS: usize = 20;

/// What an erasure's ids have led to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NamedMessages {
    pub(super) messages: Vec<NamedMessage>,
    /// How the names of their bodies began, before a redrive gave them a new message id.
    pub(super) former_bodies: Vec<String>,
    /// The replays that have certainly copied none of them.
    pub(super) other_replays: Vec<i64>,
    /// If a replay may have copied any of them: the originals that the search has selected so far.
    pub(super) replayed_ids: Option<Vec<i64>>,
    /// The replays whose copies are still in their originals' destinations.
    #[serde(default)]
    pub(super) replays_in_place: Vec<i64>,
    /// Whether any replay has made copies with new ids, of whatever messages.
    #[serde(default)]
    pub(super) has_new_id_replays: bool,
    /// The copies with new ids that the search has met, by replay and original.
    #[serde(default)]
    pub(super) seen_copies: BTreeSet<(i64, i64)>,
    /// The replays that have any copy with a new id and a payload in the table.
    #[serde(default)]
    pub(super) replays_in_table: BTreeSet<i64>,
}

#[derive(FromRow!)]
struct PastReplay {
    id: i64,
    has_new_ids: bool,
    keeps_destinations: bool,
}

#[derive(FromRow!)]
struct UnlinkedCopy {
    id: i64,
    replay_id: i64,
    is_erased: bool,
    original_ids: Vec<i64>,
}

/// A row's id can repeat after a restore, so it counts only together with the message id. The SQL
/// functions read this in the audit, and expect the nulls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
pub(super) struct NamedMessage {
    pub(super) message_id: Uuid,
    /// Only a row's id gives these two. The message id alone means every destination.
    pub(super) id: Option<i64>,
    pub(super) destination: Option<String>,
    /// The id of a replay's copy names only that row.
    pub(super) is_copy: bool,
}

impl NamedMessages {
    /// A message must match both, if both are given. It tells `erased` what it can't find.
    pub(super) async fn look_up(
        store: &Store,
        ids: Option<Vec<i64>>,
        message_id: Option<Uuid>,
        erased: &mut Erased,
    ) -> Result<Self, VerbError> {
        let mut named = match message_id {
            Some(message_id) => with_message_id(store, message_id).await?,
            None => Self::default(),
        };
        if let Some(ids) = ids {
            let mut messages = with_row_ids(store, &ids).await?;
            erased.left.extend(unknown_ids(&ids, &messages));
            if message_id.is_some() {
                messages
                    .retain(|row| named.messages.iter().any(|it| it.message_id == row.message_id));
            }
            let ids: Vec<i64> = messages.iter().filter_map(|it| it.id).collect();
            let former_bodies = former_body_names(store, &ids).await?;
            named = Self { messages, former_bodies, ..Self::default() };
        }
        Ok(named)
    }

    /// Finds the replays that may have copied them. Call it once no replay can add a copy.
    pub(super) async fn find_replays(
        &mut self,
        store: &Store,
        erased: &mut Erased,
    ) -> Result<(), Error> {
        if self.messages.is_empty() {
            return Ok(());
        }
        if self.messages.iter().all(|it| it.is_copy) {
            erased.notes.push(ONLY_COPIES.to_owned());
            return Ok(());
        }
        let replays: Vec<PastReplay> = store.guarded(sql!("all_replays.sql")).await?;
        if replays.is_empty() {
            return Ok(());
        }
        let originals = || self.messages.iter().filter(|it| !it.is_copy);
        let ids: Vec<i64> = originals().filter_map(|it| it.id).collect();
        let message_ids: Vec<Uuid> =
            originals().filter(|it| it.id.is_none()).map(|it| it.message_id).collect();
        let rows: Vec<NamedMessage> =
            store.guarded(sql!("named_rows.sql", ids, message_ids)).await?;
        let in_table: Vec<i64> = rows.iter().filter_map(|it| it.id).collect();

        let history = sql!("../show/replays_of.sql", in_table, None::<Uuid>, i64::MAX);
        let history: Vec<Row> = store.guarded(history).await?;
        let own: HashSet<i64> = history.iter().map(|row| row.get("audit_id")).collect();
        // Any replay may have copied a message that has left the table.
        let is_known = in_table.len() >= ids.len().max(1);
        self.has_new_id_replays = replays.iter().any(|it| it.has_new_ids);
        let (own, others): (Vec<_>, Vec<_>) =
            replays.into_iter().partition(|it| !is_known || own.contains(&it.id));
        self.other_replays = others.iter().map(|it| it.id).collect();
        self.replays_in_place =
            own.iter().filter(|it| it.keeps_destinations).map(|it| it.id).collect();
        self.replayed_ids = (!own.is_empty()).then(Vec::new);
        Ok(())
    }

    /// The copies among these that belong to another destination's message with the same id.
    pub(super) async fn others_copies(
        &self,
        store: &Store,
        rows: &[Found],
    ) -> Result<Vec<i64>, Error> {
        let ids: Vec<i64> = self.messages.iter().filter_map(|it| it.id).collect();
        let copies: Vec<i64> =
            rows.iter().filter(|it| it.replay_id.is_some()).map(|it| it.id).collect();
        if ids.is_empty() || copies.len() < 2 {
            return Ok(Vec::new());
        }
        store.guarded(sql!("others_copies.sql", copies, ids)).await
    }

    /// Names the copies in this range of ids that go under another message id, unless the erasure
    /// has selected them. They may be a look-alike's, so the operator decides.
    pub(super) async fn unlinked_copies(
        &mut self,
        store: &Store,
        (after_id, last_id): (i64, i64),
        selected: &[Found],
    ) -> Result<Option<String>, Error> {
        if self.has_new_id_replays {
            let replays: Vec<i64> =
                store.guarded(sql!("replays_in_table.sql", after_id, last_id)).await?;
            self.replays_in_table.extend(replays);
        }
        let Some(originals) = &mut self.replayed_ids else { return Ok(None) };
        // An original has a lower id than its copies.
        originals.extend(selected.iter().filter(|it| it.replay_id.is_none()).map(|it| it.id));
        let originals = &*originals;
        let search = sql!("unlinked_copies.sql", originals, self.other_replays, after_id, last_id);
        let copies: Vec<UnlinkedCopy> = store.guarded(search).await?;
        for UnlinkedCopy { replay_id, original_ids, .. } in &copies {
            self.seen_copies.extend(original_ids.iter().map(|&id| (*replay_id, id)));
        }
        let mut ids: Vec<i64> = copies.iter().filter(|it| !it.is_erased).map(|it| it.id).collect();
        ids.retain(|&id| selected.iter().all(|it| it.id != id));
        Ok((!ids.is_empty()).then(|| {
            format!(
                "possible copies under a new message id, with the same type, group and time of enqueue: {}. \
                 Erase them by their ids alone, and then repeat this command. Another message of the \
                 same transaction can look alike, so first check each, as with {}",
                listed(&ids),
                Command::new("show").arg(ids[0])
            )
        }))
    }
}

const ONLY_COPIES: &str =
    "the id of a replay's copy selects only that copy. To erase the original, name its id too";

/// A redrive may have given the message another id since.
async fn with_message_id(store: &Store, message_id: Uuid) -> Result<NamedMessages, Error> {
    let redrives: Vec<Row> = store.guarded(sql!("redriven_as.sql", message_id)).await?;
    let mut message_ids: Vec<Uuid> = redrives.iter().map(|row| row.get("new_id")).collect();
    message_ids.push(message_id);
    message_ids.sort_unstable();
    message_ids.dedup();
    let anywhere =
        |message_id| NamedMessage { message_id, id: None, destination: None, is_copy: false };
    let former_body = |row: &Row| body_name(row.get("old_id"), row.get("id"));
    Ok(NamedMessages {
        messages: message_ids.into_iter().map(anywhere).collect(),
        former_bodies: redrives.iter().map(former_body).collect(),
        ..NamedMessages::default()
    })
}

async fn with_row_ids(store: &Store, ids: &[i64]) -> Result<Vec<NamedMessage>, Error> {
    let earlier: Vec<NamedMessage> = store.guarded(sql!("named_earlier.sql", ids)).await?;
    let rows: Vec<NamedMessage> =
        store.guarded(sql!("named_rows.sql", ids, Vec::<Uuid>::new())).await?;
    let by_id: BTreeMap<_, _> = earlier.into_iter().chain(rows).map(|it| (it.id, it)).collect();
    Ok(by_id.into_values().collect())
}

/// A redrive with a new message id leaves the body under its old name.
pub(super) async fn former_body_names(store: &Store, ids: &[i64]) -> Result<Vec<String>, Error> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let former: Vec<(i64, Uuid)> = store.guarded(sql!("former_ids.sql", ids)).await?;
    Ok(former.into_iter().map(|(id, message_id)| body_name(message_id, id)).collect())
}

/// Names the ids that lead to no message.
fn unknown_ids(ids: &[i64], found: &[NamedMessage]) -> Option<String> {
    let found: HashSet<i64> = found.iter().filter_map(|it| it.id).collect();
    let unknown: Vec<i64> = ids.iter().copied().filter(|id| !found.contains(id)).collect();
    let show = Command::new("show").arg(unknown.first()?);
    Some(format!(
        "the table has no message with the id {}. A purged or discarded message may still be in \
         S3, where only --message-id finds it. For a discarded one, see {show}",
        listed(&unknown)
    ))
}

fn listed(ids: &[i64]) -> String {
    let first: Vec<_> = ids.iter().take(MOST_LISTED_IDS).map(i64::to_string).collect();
    let more = if ids.len() > first.len() { " and others" } else { "" };
    format!("{}{more}", first.join(", "))
}
