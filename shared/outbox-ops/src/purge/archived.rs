//! The queries of a purge with an archive. One reads the messages to archive. The other deletes
//! them, unless they have changed since.

use std::time::Duration;

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row, milliseconds, sql};
use outbox_store::{Error, Store};
use serde::Serialize;
use serde_json::value::RawValue;
use uuid::Uuid;

use super::replays::unread_by_replays;

/// A dispatched message past its retention. The archive stores it as one JSON object, with the
/// columns' names as keys.
#[derive(Debug, Serialize, FromRow!)]
pub(super) struct PurgeableMessage {
    /// The row's id.
    pub(super) id: i64,
    /// The id that every copy of the message carries.
    message_id: Uuid,
    /// Logical name of the destination.
    destination: String,
    /// Ordering key; `None` is unordered.
    message_group: Option<String>,
    /// The event's versioned name.
    message_type: String,
    /// Media type of the payload.
    content_type: String,
    /// The producer's correlation id.
    correlation_id: Option<String>,
    /// The producer's trace context.
    traceparent: Option<String>,
    /// The producer's trace state.
    tracestate: Option<String>,
    /// The `headers` column: a JSON object, as the database writes it.
    #[derive_args(map = raw_json)]
    headers: Box<RawValue>,
    /// The body as stored.
    payload: String,
    /// The payload's size. It is set only if nothing else would reveal that psql's `\copy` has
    /// doubled the line's backslashes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[derive_args(with = size_if_needed)]
    payload_bytes: Option<usize>,
    /// When it was enqueued, in UTC: `2026-11-30T18:00:00.123456Z`.
    created_at: String,
    /// When it was dispatched, in UTC.
    dispatched_at: String,
    /// The id that its target gave it.
    broker_message_id: Option<String>,
    /// How many attempts it used.
    attempts: i32,
    /// Set if it is a copy that a replay sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    replay_id: Option<i64>,
    /// The id that its enqueue returned, if the commit drew a new one.
    #[serde(skip_serializing_if = "Option::is_none")]
    enqueued_as: Option<i64>,
    /// Whether its payload was erased. Such a message is purged without being archived.
    #[serde(skip)]
    pub(super) is_erased: bool,
    /// The day of `dispatched_at`, in UTC: `2026-11-30`.
    #[serde(skip)]
    pub(super) dispatched_on: String,
    #[serde(skip)]
    row_version: String,
}

/// The version of a row that was read for the archive. The row is deleted only if it still has that
/// version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ArchivedRow {
    id: i64,
    row_version: String,
}

impl PurgeableMessage {
    /// When it was dispatched, in UTC. Without the zone, these texts sort as their times do.
    pub(super) fn sent_at(&self) -> &str {
        self.dispatched_at.trim_end_matches('Z')
    }

    /// What to delete once this is archived.
    pub(super) fn row(&self) -> ArchivedRow {
        ArchivedRow { id: self.id, row_version: self.row_version.clone() }
    }
}

/// Reads the dispatched messages past their retention among `n_rows` rows, starting at the id
/// `from`. It returns up to `max_messages` and about `max_bytes` of text, all dispatched on the
/// same day. The first message is returned whatever its size.
///
/// It locks no row and leaves no transaction open, so another purge may read the same messages.
pub(super) async fn purgeable(
    store: &Store,
    retention: Duration,
    from: i64,
    n_rows: u32,
    max_messages: u32,
    max_bytes: u32,
) -> Result<Vec<PurgeableMessage>, Error> {
    let retention_ms = milliseconds(retention);
    let [n_rows, max_messages, max_bytes] = [n_rows, max_messages, max_bytes].map(i64::from);
    let kept = unread_by_replays(store).await?.ids;
    store
        .guarded(sql!("purgeable.sql", retention_ms, from, n_rows, max_messages, max_bytes, kept))
        .await
}

/// Deletes archived rows in one transaction, and returns how many. It skips rows that are
/// locked or have changed since they were read. Rows that another purge has deleted don't
/// count.
///
/// # Errors
/// After [`Error::Timeout`] or a lost connection, all rows may be deleted. After any other
/// error, none is. It is safe to call again.
///
/// # Cancellation
/// If the future is dropped, the rows may or may not be deleted.
pub(super) async fn purge_archived(
    store: &Store,
    retention: Duration,
    rows: &[ArchivedRow],
) -> Result<u64, Error> {
    let retention_ms = milliseconds(retention);
    let ids: Vec<i64> = rows.iter().map(|row| row.id).collect();
    let versions: Vec<&str> = rows.iter().map(|row| row.row_version.as_str()).collect();
    let kept = unread_by_replays(store).await?.ids;
    let deleted: Vec<i64> =
        store.guarded(sql!("purge_archived.sql", retention_ms, ids, versions, kept)).await?;
    Ok(deleted.len() as u64)
}

fn raw_json(text: String) -> Box<RawValue> {
    RawValue::from_string(text).expect("the text of a jsonb is JSON")
}

fn size_if_needed(row: &Row) -> Option<usize> {
    let payload: &str = row.get("payload");
    // A doubled backslash before a quote breaks the JSON, so such a line needs no size.
    let needs_size = !payload.contains('"') && payload.contains(|c| c == '\\' || c < ' ');
    needs_size.then_some(payload.len())
}
