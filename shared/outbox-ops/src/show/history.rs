//! A message's history: the operations that changed or copied it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Show;
use crate::json::is_default;
use crate::moment::time;
use crate::show::message::MessageState;

const MAX_ENTRIES: usize = 20;

/// What an operator did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct PastAction {
    /// When.
    #[derive_args(column = "acted_ms", map = time)]
    pub acted_at: String,
    /// The person that the program named.
    pub actor: String,
    /// The database login.
    pub db_user: String,
    /// What.
    pub action: String,
    /// Why.
    pub reason: String,
    /// Whether it is certain. If not, the operation only may have included the message.
    pub names_it: bool,
    /// The row ids that it concerns. A message id can stand for several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ids: Vec<i64>,
    /// For a move: the message's destination before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_from: Option<String>,
    /// For a move, or a replay to another destination: that destination.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sent_to: Option<String>,
    /// Whether it took waiting messages. Such a redrive has only made them due.
    #[serde(default, skip_serializing_if = "is_default")]
    pub was_waiting: bool,
    /// For a redrive that gave new message ids: the ids that it replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_message_ids: Vec<Uuid>,
    /// For a replay: whether it was cancelled. Its copies may then have been discarded.
    #[serde(default, skip_serializing_if = "is_default")]
    pub was_cancelled: bool,
}

impl PastAction {
    /// Whether it took dead messages and made them pending, which clears their failures.
    fn is_redrive(&self) -> bool {
        !self.was_waiting && matches!(self.action.as_str(), "redrive" | "reroute")
    }
}

pub(crate) struct History {
    /// Newest first.
    pub(crate) entries: Vec<PastAction>,
    /// Whether entries may be missing: there are too many, or a part could not be read.
    pub(crate) is_cut: bool,
}

impl History {
    /// `messages` are those that the table has for this request.
    pub(crate) async fn of(
        store: &Store,
        show: &Show,
        messages: &[MessageState],
    ) -> Result<Self, Error> {
        let gone_id = show.id.filter(|_| messages.is_empty());
        let mut is_cut = false;
        let mut last_rows = BTreeMap::new();
        if gone_id.is_some() || show.message_id.is_some() {
            let created_ms = messages.iter().map(|message| message.created_ms).min();
            let search = sql!("former_rows.sql", gone_id, show.message_id, created_ms);
            let former: Result<Vec<(i64, i64)>, Error> = store.guarded(search).await;
            match former {
                Err(error) if error.is_cancelled() => is_cut = true,
                former => last_rows.extend(former?),
            }
        }
        last_rows.extend(messages.iter().map(|it| it.id).chain(gone_id).map(|id| (id, i64::MAX)));
        let (ids, last_rows): (Vec<i64>, Vec<i64>) = last_rows.into_iter().unzip();

        // One more shows whether there are too many.
        let limit = i64::try_from(MAX_ENTRIES + 1).unwrap_or(i64::MAX);
        let all: Result<Vec<Row>, Error> =
            store.guarded(sql!("audit_of.sql", ids, last_rows, true, limit)).await;
        let mut rows: Vec<Row> = match all {
            Err(error) if error.is_cancelled() => {
                is_cut = true;
                store.guarded(sql!("audit_of.sql", ids, last_rows, false, limit)).await?
            }
            all => all?,
        };

        // A discarded message was never sent, so no replay has copied it. But another one can have
        // its message id.
        let is_discard = |row: &Row| row.get::<_, &str>("action") == "discard";
        if gone_id.is_none() || !rows.iter().any(is_discard) {
            let replays: Result<Vec<Row>, Error> =
                store.guarded(sql!("replays_of.sql", ids, show.message_id, limit)).await;
            match replays {
                Err(error) if error.is_cancelled() || error.is_forbidden() => is_cut = true,
                replays => rows.extend(replays?),
            }
        }

        let newest_first = |row: &Row| Reverse(row.get::<_, i64>("audit_id"));
        rows.sort_by_key(|row| (!row.get::<_, bool>("names_it"), newest_first(row)));
        is_cut |= rows.len() > MAX_ENTRIES;
        rows.truncate(MAX_ENTRIES);
        rows.sort_by_key(newest_first);
        Ok(Self { entries: rows.iter().map(PastAction::from_row).collect(), is_cut })
    }

    /// The operations that have certainly changed this message, newest first.
    fn changes_of(&self, id: i64) -> impl Iterator<Item = &PastAction> {
        self.entries.iter().filter(move |it| it.names_it && it.ids.contains(&id))
    }

    /// The latest operation that set this message's attempts to 0: `redrive` or `reroute`.
    pub(crate) fn last_reset(&self, id: i64) -> Option<String> {
        let reset = self.changes_of(id).find(|it| it.is_redrive() || it.action == "reroute");
        reset.map(|it| it.action.clone())
    }

    pub(crate) fn was_redriven(&self, id: i64) -> bool {
        self.changes_of(id).any(PastAction::is_redrive)
    }

    /// The rows that lost this message id in a redrive, each with a sentence that says so.
    pub(crate) fn renamed(&self, message_id: Uuid) -> impl Iterator<Item = (i64, String)> {
        let redrives =
            self.entries.iter().filter(move |it| it.former_message_ids.contains(&message_id));
        redrives.flat_map(|PastAction { ids, actor, acted_at, .. }| {
            ids.iter().map(move |id| {
                let when = format!("a redrive by {actor} at {acted_at} gave it a new one");
                (*id, format!("message {id} had this message id until {when}"))
            })
        })
    }

    /// `it was discarded by ada at 2026-11-30T18:00:00.000Z: order is void`. Several messages can
    /// have one message id, so for that it names the row.
    pub(crate) fn discard(&self, is_message_id: bool) -> Option<String> {
        let PastAction { actor, acted_at, reason, ids, .. } =
            self.entries.iter().find(|it| it.action == "discard" && it.names_it)?;
        let which = match ids.first() {
            Some(id) if is_message_id => format!("message {id}, which had this message id,"),
            _ => "it".to_owned(),
        };
        Some(format!("{which} was discarded by {actor} at {acted_at}: {reason}"))
    }
}
