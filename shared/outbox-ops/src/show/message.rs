//! Reads everything about one message, including what it may be waiting for.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, FromRows, Row, sql};
use outbox_store::{Error, Store};
use uuid::Uuid;

/// The parts of a message that are fetched only on request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WantedContent {
    /// The values of its headers. Their names are always fetched.
    pub headers: bool,
    /// Its payload.
    pub payload: bool,
}

/// A message; times in milliseconds since 1970, by the database's clock.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
#[expect(missing_docs, reason = "the columns of outbox.message, where each has its comment")]
pub struct Message {
    pub id: i64,
    pub message_id: Uuid,
    pub destination: String,
    pub message_type: String,
    pub message_group: Option<String>,
    /// As in `outbox.message_status`.
    pub status: String,
    pub attempts: i32,
    pub lost_claims: i32,
    pub content_type: String,
    pub correlation_id: Option<String>,
    pub traceparent: Option<String>,
    pub tracestate: Option<String>,
    pub payload_bytes: i32,
    /// Set only if it was requested.
    pub payload: Option<String>,
    pub header_names: Vec<String>,
    /// A JSON object. Set only if it was requested.
    pub headers: Option<String>,
    pub created_ms: i64,
    pub available_ms: Option<i64>,
    pub first_failed_ms: Option<i64>,
    pub locked_until_ms: Option<i64>,
    pub dispatched_ms: Option<i64>,
    pub dead_ms: Option<i64>,
    /// The time of the query.
    pub now_ms: i64,
    pub claimed_by: Option<String>,
    pub broker_message_id: Option<String>,
    pub dead_reason: Option<String>,
    pub last_error_code: Option<String>,
    pub last_error: Option<String>,
    pub holds_group: bool,
    /// The pause of its destination, or of all.
    #[derive_args(with = pause)]
    pub pause: Option<PauseOf>,
    /// The open circuit breaker of its destination.
    #[derive_args(with = breaker)]
    pub breaker: Option<BreakerOf>,
    /// The first message of its group, if that is another one.
    #[derive_args(with = head)]
    pub head: Option<GroupHead>,
}

/// Who paused a destination, since when and why.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the columns of outbox.destination, where each has its comment")]
pub struct PauseOf {
    /// The destination's name, or `*` for a pause of all.
    pub name: String,
    pub paused_ms: i64,
    pub paused_by: String,
    pub reason: Option<String>,
}

/// When a destination's breaker opened, and when it is tried again.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the columns of outbox.destination, where each has its comment")]
pub struct BreakerOf {
    pub opened_ms: i64,
    pub probe_ms: Option<i64>,
    pub code: Option<String>,
}

/// The message that the rest of a group waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupHead {
    /// Its id.
    pub id: i64,
    /// Whether it is dead and holds the group until a person decides.
    pub is_dead: bool,
}

/// An operator's action, as the audit records it.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
#[expect(missing_docs, reason = "the columns of outbox.audit, where each has its comment")]
pub struct AuditEntry {
    pub acted_ms: i64,
    pub actor: String,
    pub db_user: String,
    pub action: String,
    pub reason: String,
    /// Whether the entry names the message. Otherwise it covers a whole destination or all of them,
    /// and may have affected the message.
    pub names_it: bool,
}

/// The message with that id, or the messages with that message id, one for each destination.
/// The list is empty if none exists.
pub async fn read_messages(
    store: &Store,
    id: Option<i64>,
    message_id: Option<Uuid>,
    wanted: WantedContent,
) -> Result<Vec<Message>, Error> {
    show_rows(store, id, message_id, wanted).await.map(Vec::from_rows)
}

/// The rows of [`Store::show`], which have more columns than a [`Message`].
pub(crate) async fn show_rows(
    store: &Store,
    id: Option<i64>,
    message_id: Option<Uuid>,
    wanted: WantedContent,
) -> Result<Vec<Row>, Error> {
    store.guarded(sql!("show.sql", id, message_id, wanted.headers, wanted.payload)).await
}

/// What operators did to these messages, newest first. It searches only the audit's latest
/// rows. For a deleted message, it finds the entries that name its id or message id.
pub async fn audit_of(
    store: &Store,
    messages: &[Message],
    id: Option<i64>,
    message_id: Option<Uuid>,
) -> Result<Vec<AuditEntry>, Error> {
    let ids: Vec<i64> = messages.iter().map(|message| message.id).chain(id).collect();
    let message_ids = messages.iter().map(|message| message.message_id).chain(message_id);
    let mut message_ids: Vec<String> = message_ids.map(|id| id.to_string()).collect();
    message_ids.dedup();
    let destinations: Vec<&str> = messages.iter().map(|m| m.destination.as_str()).collect();
    let groups: Vec<&str> =
        messages.iter().filter_map(|message| message.message_group.as_deref()).collect();
    let created_ms = messages.iter().map(|message| message.created_ms).min();
    store.guarded(sql!("audit_of.sql", ids, message_ids, destinations, groups, created_ms)).await
}

fn pause(row: &Row) -> Option<PauseOf> {
    Some(PauseOf {
        paused_ms: row.get::<_, Option<i64>>("paused_ms")?,
        name: row.get("paused_name"),
        paused_by: row.get("paused_by"),
        reason: row.get("pause_reason"),
    })
}

fn breaker(row: &Row) -> Option<BreakerOf> {
    let opened_ms = row.get::<_, Option<i64>>("breaker_opened_ms")?;
    Some(BreakerOf { opened_ms, probe_ms: row.get("probe_ms"), code: row.get("breaker_code") })
}

fn head(row: &Row) -> Option<GroupHead> {
    let id = row.get::<_, Option<i64>>("head_id")?;
    Some(GroupHead { id, is_dead: row.get("head_is_dead") })
}
