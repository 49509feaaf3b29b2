//! What an erasure looks for. The first step fixes its times and looks up its ids. From then on,
//! the table, the archive, the large bodies and the record that replays read all use the result.

use std::collections::{BTreeMap, HashMap, HashSet};

use outbox_runtime::advice::Command;
use outbox_store::statement::{Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use uuid::Uuid;

use super::steps::{erasure_rows, former_body_names};
use super::{Erase, Erased, body_name};
use crate::failure::VerbError;
use crate::moment::Moment;
use crate::replay::archive_line::ArchiveLine;
use crate::selection::MessageSelection;
use crate::selection::criteria::{Criteria, current_ids};
use crate::selection::cutoff::clock_ms;
use crate::selection::walk::{Found, WalkFilter};

/// A line that lists more ids is hard to read.
const MOST_LISTED_IDS: usize = 20;

/// The messages that an erasure names by row id or message id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedMessages {
    messages: Vec<NamedMessage>,
    /// How the names of their bodies began, before a redrive gave them a new message id.
    former_bodies: Vec<String>,
}

impl NamedMessages {
    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }
}

/// A row's id can repeat after a restore, so copies are found by the message id. The SQL functions
/// read this in the audit, and expect the nulls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct NamedMessage {
    message_id: Uuid,
    /// Only a row's id gives these two. The message id alone means every destination.
    id: Option<i64>,
    destination: Option<String>,
}

/// Whether an erasure selects a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErasureMatch {
    /// It is to be erased.
    Yes,
    /// Only its destination is not the selected one.
    Elsewhere,
    /// It stays.
    No,
}

/// An erasure's selection, with its times fixed and its ids looked up.
#[derive(Debug)]
pub struct Sought {
    /// The type, the group, the correlation id and the times.
    pub filters: MessageSelection,
    /// The destination that was named.
    pub destination: Option<String>,
    /// By message id; `None` unless it selects by id.
    named: Option<HashMap<Uuid, Vec<NamedMessage>>>,
    former_bodies: HashSet<String>,
}

impl Erase {
    /// What it looks for, given the reply to any of its steps.
    pub fn sought(&self, so_far: &Erased) -> Sought {
        let given = &self.selection;
        let NamedMessages { messages, former_bodies } =
            so_far.named.as_deref().cloned().unwrap_or_default();
        let mut named = HashMap::<Uuid, Vec<NamedMessage>>::new();
        for message in messages {
            named.entry(message.message_id).or_default().push(message);
        }
        Sought {
            filters: MessageSelection {
                row_ids: None,
                message_id: None,
                destination: None,
                since: so_far.since.or(given.since),
                until: so_far.until.or(given.until),
                ..given.clone()
            },
            destination: given.destination.clone(),
            named: self.is_by_id().then_some(named),
            former_bodies: former_bodies.into_iter().collect(),
        }
    }

    pub(super) fn is_by_id(&self) -> bool {
        self.selection.row_ids.is_some() || self.selection.message_id.is_some()
    }

    /// Fixes the times at the count, and looks up the ids. Returns whether any message can match.
    pub(super) async fn fix_selection(
        &self,
        store: &Store,
        erased: &mut Erased,
    ) -> Result<bool, VerbError> {
        let now_ms = match self.counted.or(erased.counted) {
            Some(cutoff) => cutoff.at_us() / 1_000,
            None => clock_ms(store).await?,
        };
        self.selection.check_times(Some(now_ms))?;
        let fixed = self.selection.fixed_at(now_ms);
        (erased.since, erased.until) = (fixed.since, fixed.until);
        erased.notes.extend(self.selection.day_left_out());
        if !self.is_by_id() {
            // Otherwise an erasure by type would never be complete while that type is produced.
            erased.until = erased.until.or(self.key().is_none().then_some(Moment::At(now_ms)));
            return Ok(true);
        }

        let mut named = NamedMessages::default();
        if let Some(message_id) = self.selection.message_id {
            named = with_message_id(store, message_id).await?;
        }
        if let Some(ids) = current_ids(store, &Criteria::from(fixed)).await? {
            let mut messages = with_row_ids(store, &ids).await?;
            erased.left.extend(unknown_ids(&ids, &messages));
            if self.selection.message_id.is_some() {
                messages
                    .retain(|row| named.messages.iter().any(|it| it.message_id == row.message_id));
            }
            let ids: Vec<i64> = messages.iter().filter_map(|it| it.id).collect();
            named =
                NamedMessages { messages, former_bodies: former_body_names(store, &ids).await? };
        }

        let message_ids: Vec<Uuid> = named.messages.iter().map(|it| it.message_id).collect();
        let replay_id: Option<i64> =
            store.guarded::<Row>(sql!("replay_with_new_ids.sql", message_ids)).await?.get("id");
        erased.notes.extend(replay_id.map(|id| {
            format!(
                "replay {id} made copies with new ids, which an erasure by id can't find. They keep \
                 the original's group, type and time of enqueue, so select by those to erase them"
            )
        }));
        erased.named = Some(Box::new(named));
        Ok(!message_ids.is_empty())
    }

    /// The selection for the audit, without the group and the correlation id. Replays read the
    /// list of messages, which is long, so only a row that `is_whole` gets it.
    pub(super) fn record(&self, so_far: &Erased, is_whole: bool) -> Value {
        let given = &self.selection;
        let messages = so_far.named.as_ref().map(|named| &named.messages);
        let ids: Option<Vec<i64>> = (messages.filter(|_| given.row_ids.is_some()))
            .map(|messages| messages.iter().filter_map(|it| it.id).collect());
        let types = Some(&given.message_type).filter(|types| !types.is_empty());
        let is_unknown = self.is_destination_archived == Some(false);
        let values = [
            ("destination", json!(given.destination)),
            ("is_destination_unknown", json!(is_unknown.then_some(true))),
            ("ids", json!(ids)),
            ("message_id", json!(given.message_id)),
            ("messages", json!(messages.filter(|_| is_whole))),
            ("message_type", json!(types)),
            ("since_ms", json!(so_far.since.and_then(Moment::timestamp_ms))),
            ("until_ms", json!(so_far.until.and_then(Moment::timestamp_ms))),
        ];
        let values = values.into_iter().filter(|(_, value)| !value.is_null());
        values.map(|(name, value)| (name.to_owned(), value)).collect::<Map<String, Value>>().into()
    }
}

/// A redrive may have given the message another id since.
async fn with_message_id(store: &Store, message_id: Uuid) -> Result<NamedMessages, Error> {
    let redrives: Vec<Row> = store.guarded(sql!("redriven_as.sql", message_id)).await?;
    let mut message_ids: Vec<Uuid> = redrives.iter().map(|row| row.get("new_id")).collect();
    message_ids.push(message_id);
    message_ids.sort_unstable();
    message_ids.dedup();
    let anywhere = |message_id| NamedMessage { message_id, id: None, destination: None };
    let former_body = |row: &Row| body_name(row.get("old_id"), row.get("id"));
    Ok(NamedMessages {
        messages: message_ids.into_iter().map(anywhere).collect(),
        former_bodies: redrives.iter().map(former_body).collect(),
    })
}

async fn with_row_ids(store: &Store, ids: &[i64]) -> Result<Vec<NamedMessage>, Error> {
    let earlier: Vec<Row> = store.guarded(sql!("named_earlier.sql", ids)).await?;
    let mut by_id = BTreeMap::<i64, (Uuid, String)>::new();
    for row in &earlier {
        by_id.insert(row.get("id"), (row.get("message_id"), row.get("destination")));
    }
    for row in erasure_rows(store, ids).await? {
        by_id.insert(row.id, (row.message_id, row.destination));
    }
    let named = by_id.into_iter().map(|(id, (message_id, destination))| NamedMessage {
        message_id,
        id: Some(id),
        destination: Some(destination),
    });
    Ok(named.collect())
}

/// Names the ids that lead to no message.
fn unknown_ids(ids: &[i64], found: &[NamedMessage]) -> Option<String> {
    let found: HashSet<i64> = found.iter().filter_map(|it| it.id).collect();
    let unknown: Vec<i64> = ids.iter().copied().filter(|id| !found.contains(id)).collect();
    let show = Command::new("show").arg(unknown.first()?);
    let listed: Vec<_> = unknown.iter().take(MOST_LISTED_IDS).map(i64::to_string).collect();
    let more = if unknown.len() > listed.len() { " and others" } else { "" };
    Some(format!(
        "the table has no message with the id {}{more}. A purged or discarded message may still \
         be in S3, where only --message-id finds it. For a discarded one, see {show}",
        listed.join(", ")
    ))
}

impl Sought {
    /// Whether it selects by type or time, which the name of a large body doesn't show.
    pub fn needs_message(&self) -> bool {
        let MessageSelection { message_type, since, until, .. } = &self.filters;
        !message_type.is_empty() || since.is_some() || until.is_some()
    }

    /// The start of its range, in milliseconds since 1970.
    pub fn since_ms(&self) -> Option<i64> {
        self.filters.since.and_then(Moment::timestamp_ms)
    }

    /// Whether its ids alone decide which messages it selects.
    pub fn is_only_by_id(&self) -> bool {
        self.named.is_some() && self.filters == MessageSelection::default()
    }

    /// Whether its ids allow the body with this message id and row id.
    pub fn may_name_body(&self, message_id: Uuid, id: i64) -> bool {
        self.named.as_ref().is_none_or(|named| named.contains_key(&message_id))
            || self.former_bodies.contains(&body_name(message_id, id))
    }

    /// Whether a message with this id is in a selected destination. `is_in` says whether it is in
    /// the one with that name. A replay's copy of a named row counts wherever it went.
    pub fn is_here(&self, message_id: Uuid, is_copy: bool, is_in: impl Fn(&str) -> bool) -> bool {
        let named = self.named.as_ref().and_then(|named| named.get(&message_id));
        let is_its_own = |it: &NamedMessage| it.destination.as_deref().is_none_or(&is_in);
        self.destination.as_deref().is_none_or(&is_in)
            && (is_copy || named.is_none_or(|named| named.iter().any(is_its_own)))
    }

    /// Whether it selects this line of the archive.
    pub fn of_line(&self, line: &ArchiveLine<'_>) -> ErasureMatch {
        let is_named = self.named.as_ref().is_none_or(|named| named.contains_key(&line.message_id));
        if !is_named || !line.matches(&self.filters) {
            ErasureMatch::No
        } else if self.is_here(line.message_id, line.is_copy(), |name| name == line.destination) {
            ErasureMatch::Yes
        } else {
            ErasureMatch::Elsewhere
        }
    }

    /// Finds its rows in every destination.
    pub(super) fn anywhere(&self) -> WalkFilter<'_> {
        let without_keys =
            MessageSelection { message_group: None, correlation_id: None, ..self.filters.clone() };
        let named = self.named.iter().flat_map(HashMap::values).flatten();
        WalkFilter {
            criteria: Criteria::from(without_keys),
            message_group: self.filters.message_group.as_deref(),
            correlation_id: self.filters.correlation_id.as_deref(),
            sent_by_ms: None,
            message_ids: self.named.as_ref().map(|named| named.keys().copied().collect()),
            row_ids: named.filter_map(|it| it.id).collect(),
        }
    }

    /// Whether a row that [`Self::anywhere`] has found is in a selected destination.
    pub(super) fn has_row(&self, row: &Found) -> bool {
        let named = self.named.as_ref().and_then(|named| named.get(&row.message_id));
        // It may have been moved since the first step.
        let is_itself = named.into_iter().flatten().any(|it| it.id == Some(row.id));
        self.is_here(row.message_id, row.is_copy || is_itself, |name| name == row.destination)
    }
}
