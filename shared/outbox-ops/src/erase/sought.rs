//! What an erasure looks for. The first step fixes its times and looks up its ids. From then on,
//! the table, the archive, the large bodies and the record that replays read all use the result.

use std::collections::{HashMap, HashSet};

use outbox_store::Store;
use serde_json::{Map, Value, json};
use uuid::Uuid;

use super::named::{NamedMessage, NamedMessages};
use super::state::ErasureState;
use super::{Erase, Erased, body_name};
use crate::failure::VerbError;
use crate::moment::Moment;
use crate::replay::archive_line::ArchiveLine;
use crate::selection::MessageSelection;
use crate::selection::criteria::{Criteria, current_ids};
use crate::selection::cutoff::clock_ms;
use crate::selection::walk::{Found, WalkFilter};

/// What has inserted a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MadeBy {
    /// An application.
    Producer,
    /// The replay with this id.
    Replay(i64),
    /// A large body doesn't show it.
    Unknown,
}

impl From<Option<i64>> for MadeBy {
    fn from(replay_id: Option<i64>) -> Self {
        replay_id.map_or(Self::Producer, Self::Replay)
    }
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
    /// The replays that have copied none of the named messages.
    other_replays: HashSet<i64>,
    /// The replays whose copies are still in their originals' destinations.
    replays_in_place: HashSet<i64>,
    may_have_copies: bool,
    has_new_id_replays: bool,
}

impl Erase {
    /// What it looks for, once it has begun.
    pub fn sought(&self, state: &ErasureState) -> Sought {
        let (given, so_far) = (&self.selection, &state.erased);
        let NamedMessages {
            messages,
            former_bodies,
            other_replays,
            replayed_ids,
            replays_in_place,
            has_new_id_replays,
            ..
        } = state.named.clone().unwrap_or_default();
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
            other_replays: other_replays.into_iter().collect(),
            replays_in_place: replays_in_place.into_iter().collect(),
            may_have_copies: replayed_ids.is_some(),
            has_new_id_replays,
        }
    }

    pub(super) fn is_by_id(&self) -> bool {
        self.selection.row_ids.is_some() || self.selection.message_id.is_some()
    }

    /// Fixes the times at the count, and looks up the ids if it has any.
    pub(super) async fn fix_selection(
        &self,
        store: &Store,
        erased: &mut Erased,
    ) -> Result<Option<NamedMessages>, VerbError> {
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
            return Ok(None);
        }

        let ids = current_ids(store, &Criteria::from(fixed)).await?;
        let named = NamedMessages::look_up(store, ids, self.selection.message_id, erased).await?;
        Ok(Some(named))
    }

    /// The selection for the audit, without the group and the correlation id. Replays read the
    /// list of messages, which is long, so only a row that `is_whole` gets it.
    pub(super) fn record(&self, state: &ErasureState, is_whole: bool) -> Value {
        let (given, so_far) = (&self.selection, &state.erased);
        let messages = state.named.as_ref().map(|named| &named.messages);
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

    /// Whether it selects by id, and must judge the replays with new ids.
    pub fn has_new_id_replays(&self) -> bool {
        self.has_new_id_replays
    }

    /// Whether its ids allow the body with this message id and row id.
    pub fn may_name_body(&self, message_id: Uuid, id: i64) -> bool {
        self.named.as_ref().is_none_or(|named| named.contains_key(&message_id))
            || self.former_bodies.contains(&body_name(message_id, id))
    }

    /// Whether the message with this message id and row id is in a selected destination. `is_in`
    /// says whether it is in the one with that name. A named row and its copies count wherever they
    /// went.
    pub fn is_here(
        &self,
        (message_id, id): (Uuid, i64),
        made_by: MadeBy,
        is_in: impl Fn(&str) -> bool,
    ) -> bool {
        let names_it = |named: &NamedMessage| match (named.destination.as_deref(), made_by) {
            (None, _) => true,
            _ if named.id == Some(id) => true,
            _ if named.is_copy => false,
            (Some(name), MadeBy::Producer) => is_in(name),
            (Some(name), MadeBy::Replay(replay_id)) => {
                !self.other_replays.contains(&replay_id)
                    && (is_in(name) || !self.replays_in_place.contains(&replay_id))
            }
            (Some(name), MadeBy::Unknown) => is_in(name) || self.may_have_copies,
        };
        let named = self.named.as_ref().and_then(|named| named.get(&message_id));
        self.destination.as_deref().is_none_or(&is_in)
            && named.is_none_or(|named| named.iter().any(names_it))
    }

    /// Whether it selects this line of the archive.
    pub fn of_line(&self, line: &ArchiveLine<'_>) -> ErasureMatch {
        let is_named = self.named.as_ref().is_none_or(|named| named.contains_key(&line.message_id));
        let is_in = |name: &str| name == line.destination;
        if !is_named || !line.matches(&self.filters) {
            ErasureMatch::No
        } else if self.is_here((line.message_id, line.id), line.replay_id.into(), is_in) {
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
        self.is_here((row.message_id, row.id), row.replay_id.into(), |name| name == row.destination)
    }
}
