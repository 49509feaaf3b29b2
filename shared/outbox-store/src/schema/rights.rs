//! Rights: what each role of the outbox may do.
//!
//! `outbox doctor` and `outbox status` compare the database with these tables, and `outbox migrate`
//! grants what is missing (`repair.rs`). A new table, view or function gets a row here for each
//! role that needs it. A function's row has no arguments, and covers every overload.
//! `sql/schema/grants.sql` and its migration grant the same, and revoke EXECUTE from PUBLIC. Tests
//! compare all three.

use serde::{Deserialize, Serialize};
use tokio_postgres::types::Type;

use crate::connection::Param;
use crate::error::Error;
use crate::store::Store;

/// What a login is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Login {
    /// Claims, publishes and marks.
    Relay,
    /// Deletes dispatched messages after their retention.
    Purge,
    /// Runs operators' commands.
    Admin,
    /// Enqueues.
    Producer,
    /// Receives each message once.
    Consumer,
}

/// A privilege, its table, view or function, and its columns. The empty text means all columns.
pub type Right = (&'static str, &'static str, &'static str);

const USAGE: Right = ("USAGE", "", "");
const VERSION: Right = ("EXECUTE", "schema_version", "");
const SERVES_SINCE: Right = ("EXECUTE", "serves_since", "");
const CHECK_SCHEMA: Right = ("EXECUTE", "check_schema", "");
const INSTALLED_VERSION: Right = ("EXECUTE", "installed_version", "");
const IDENTITY_STATE: Right = ("SELECT", "identity_state", "");

/// The triggers call these two with the rights of the login that writes a message.
const BROKEN_RULE: Right = ("EXECUTE", "broken_rule", "");
const REFUSE_ROW: Right = ("EXECUTE", "refuse_row", "");

/// A trigger reads this sequence with the same rights.
const LATE_BELOW: Right = ("SELECT", "late_below", "");

#[rustfmt::skip]
const RELAY: &[Right] = &[
    USAGE,
    VERSION,
    SERVES_SINCE,
    CHECK_SCHEMA,
    INSTALLED_VERSION,
    IDENTITY_STATE,
    ("SELECT", "message", ""),
    ("SELECT", "payload", ""),
    ("UPDATE", "message",
     "available_at, first_failed_at, dead_at, dispatched_at, locked_until, claim_token, attempts, lost_claims, \
      claimed_by, broker_message_id, dead_reason, last_error_code, last_error, holds_group, first_due_at"),
    ("SELECT", "destination", ""),
    ("INSERT", "destination",
     "name, failed_requests, last_error_code, breaker_opened_at, probe_at, target, target_seen_at, claim_check, \
      ordered_groups"),
    ("UPDATE", "destination",
     "failed_requests, last_error_code, breaker_opened_at, probe_at, failed_probes, probe_token, target, \
      target_seen_at, claim_check, ordered_groups"),
    ("SELECT", "message_with_payload", ""),
    ("SELECT", "backlog", ""),
    ("SELECT", "wake", ""),
    ("INSERT", "wake", ""),
    ("DELETE", "wake", ""),
    BROKEN_RULE,
    REFUSE_ROW,
    LATE_BELOW,
    ("SELECT", "relay_bookmark", ""),
    ("SELECT", "late_message", ""),
    ("SELECT", "bookmark_state", ""),
    ("EXECUTE", "read_bookmark", ""),
    ("EXECUTE", "unpack_bounds", ""),
    ("EXECUTE", "widen_bounds", ""),
    ("EXECUTE", "bounds", ""),
    ("EXECUTE", "group_heads", ""),
    ("EXECUTE", "unfinished_ids", ""),
    ("EXECUTE", "prepare_bookmark", ""),
    ("EXECUTE", "move_bookmark", ""),
    ("EXECUTE", "drop_bookmark", ""),
    ("EXECUTE", "record_run", ""),
    ("EXECUTE", "next_ids", ""),
    ("EXECUTE", "refuse_source", ""),
    ("SELECT", "identity_history", ""),
    ("EXECUTE", "record_identity", ""),
    ("EXECUTE", "record_place", ""),
];

/// The part of the admin's rights that a purge uses. Locking a row before deleting it needs UPDATE
/// on some column.
#[rustfmt::skip]
const PURGE: &[Right] = &[
    USAGE,
    VERSION,
    SERVES_SINCE,
    CHECK_SCHEMA,
    INSTALLED_VERSION,
    IDENTITY_STATE,
    ("SELECT", "message", ""),
    ("UPDATE", "message", "locked_until"),
    ("DELETE", "message", ""),
    ("EXECUTE", "record_run", ""),
    ("SELECT", "identity_history", ""),
    ("EXECUTE", "record_identity", ""),
    ("EXECUTE", "record_place", ""),
    ("EXECUTE", "record_purge", ""),
    ("SELECT", "archive_upload", ""),
    ("INSERT", "archive_upload", ""),
    ("DELETE", "archive_upload", ""),
];

#[rustfmt::skip]
const ADMIN: &[Right] = &[
    USAGE,
    VERSION,
    SERVES_SINCE,
    CHECK_SCHEMA,
    INSTALLED_VERSION,
    IDENTITY_STATE,
    ("SELECT", "message", ""),
    ("SELECT", "payload", ""),
    ("UPDATE", "message",
     "available_at, first_failed_at, dead_at, locked_until, claim_token, attempts, lost_claims, claimed_by, \
      dead_reason, last_error_code, last_error, holds_group, message_id, first_due_at, sent_as"),
    ("DELETE", "message", ""),
    ("SELECT", "destination", ""),
    ("INSERT", "destination", ""),
    ("UPDATE", "destination", ""),
    ("SELECT", "inbox", ""),
    ("DELETE", "inbox", ""),
    ("SELECT", "audit", ""),
    ("INSERT", "audit", "actor, action, selection, n_messages, reason, details"),
    ("SELECT", "message_status", ""),
    ("SELECT", "dead_letter", ""),
    ("SELECT", "message_with_payload", ""),
    ("SELECT", "backlog", ""),
    ("SELECT", "run", ""),
    ("SELECT", "wake", ""),
    ("SELECT", "identity", ""),
    ("SELECT", "place", ""),
    BROKEN_RULE,
    REFUSE_ROW,
    LATE_BELOW,
    ("SELECT", "relay_bookmark", ""),
    ("SELECT", "late_message", ""),
    ("SELECT", "bookmark_state", ""),
    ("EXECUTE", "read_bookmark", ""),
    ("EXECUTE", "unpack_bounds", ""),
    ("EXECUTE", "widen_bounds", ""),
    ("EXECUTE", "bounds", ""),
    ("EXECUTE", "group_heads", ""),
    ("EXECUTE", "unfinished_ids", ""),
    ("EXECUTE", "record_run", ""),
    ("EXECUTE", "oldest_transaction", ""),
    ("EXECUTE", "next_ids", ""),
    ("EXECUTE", "most_bytes", ""),
    ("EXECUTE", "ids_of", ""),
    ("EXECUTE", "reroute", ""),
    ("EXECUTE", "discard_pending", ""),
    ("SELECT", "replay", ""),
    ("EXECUTE", "start_replay", ""),
    ("EXECUTE", "step_replay", ""),
    ("EXECUTE", "cancel_replay", ""),
    ("EXECUTE", "enqueue_probe", ""),
    ("EXECUTE", "erase", ""),
    ("EXECUTE", "erase_keys", ""),
    ("EXECUTE", "erase_mentions", ""),
    ("EXECUTE", "erase_samples", ""),
    ("EXECUTE", "finish_erasure", ""),
    ("EXECUTE", "refuse_source", ""),
    ("SELECT", "identity_history", ""),
    ("EXECUTE", "record_identity", ""),
    ("EXECUTE", "record_place", ""),
    ("EXECUTE", "record_purge", ""),
    ("SELECT", "archive_upload", ""),
    ("INSERT", "archive_upload", ""),
    ("DELETE", "archive_upload", ""),
];

#[rustfmt::skip]
const PRODUCER: &[Right] = &[
    USAGE,
    VERSION,
    SERVES_SINCE,
    CHECK_SCHEMA,
    INSTALLED_VERSION,
    IDENTITY_STATE,
    ("INSERT", "message",
     "destination, message_type, payload, message_group, message_id, headers, available_at, correlation_id, \
      traceparent, tracestate, content_type"),
    ("SELECT", "message", "id, message_id, destination"),
    BROKEN_RULE,
    REFUSE_ROW,
    LATE_BELOW,
    ("EXECUTE", "enqueue", ""),
    ("EXECUTE", "length_problem", ""),
    ("EXECUTE", "character_problem", ""),
    ("EXECUTE", "header_name_problem", ""),
    ("EXECUTE", "header_value_problem", ""),
    ("EXECUTE", "check_message", ""),
    ("EXECUTE", "most_bytes", ""),
    ("EXECUTE", "ids_of", ""),
    ("EXECUTE", "next_ids", ""),
    ("EXECUTE", "lock_groups", ""),
    ("EXECUTE", "lock_destination", ""),
    ("EXECUTE", "enqueue_strict", ""),
    ("EXECUTE", "enqueue_many", ""),
    ("EXECUTE", "message_id_for", ""),
    ("EXECUTE", "insert_message", ""),
    ("EXECUTE", "is_plain_message", ""),
    ("EXECUTE", "repeated_id", ""),
    ("EXECUTE", "has_other_type", ""),
    ("EXECUTE", "encode_bytes", ""),
    ("EXECUTE", "encode_payloads", ""),
    ("EXECUTE", "shape_problem", ""),
    ("EXECUTE", "cancel", ""),
    ("EXECUTE", "reschedule", ""),
    ("EXECUTE", "change_unclaimed", ""),
    ("EXECUTE", "enqueued_in_transaction", ""),
    ("EXECUTE", "backdate", ""),
    ("EXECUTE", "check_caller", ""),
    ("EXECUTE", "group_text", ""),
    ("EXECUTE", "do_cancel", ""),
    ("EXECUTE", "do_reschedule", ""),
    ("EXECUTE", "refuse_source", ""),
];

#[rustfmt::skip]
const CONSUMER: &[Right] = &[
    USAGE,
    VERSION,
    SERVES_SINCE,
    CHECK_SCHEMA,
    INSTALLED_VERSION,
    IDENTITY_STATE,
    ("INSERT", "inbox", ""),
    ("EXECUTE", "receive", ""),
    ("EXECUTE", "next_ids", ""),
    ("EXECUTE", "do_receive", ""),
    ("EXECUTE", "refuse_source", ""),
];

/// Functions of the tables above that everybody may call.
const OPEN: &[&str] = &[
    "ids_of",
    "schema_version",
    "installed_version",
    "serves_since",
    "check_schema",
    "check_caller",
    "broken_rule",
    "refuse_row",
    "refuse_source",
    "group_text",
    "do_cancel",
    "do_reschedule",
    "do_receive",
];

/// Functions that only the owner may use.
const PRIVATE: &[&str] = &[
    "demand_audit",
    "finish_upgrade",
    "note_late_message",
    "lock_bookmark",
    "tighten_bounds",
    "list_more_groups",
    "list_open_transactions",
    "scans_are_slow",
    "order_message",
    "take_turn",
    "take_turns",
    "is_unlocked",
    "wait_for_lock",
    "try_first_turn",
    "undo_block",
    "destination_key",
    "group_key",
    "id_in_turn",
    "note_place",
];

/// The logins that the database has a role for.
pub(crate) const GROUPS: [Login; 4] =
    [Login::Relay, Login::Admin, Login::Producer, Login::Consumer];

impl Login {
    /// The rights that such a login needs.
    pub const fn rights(self) -> &'static [Right] {
        match self {
            Self::Relay => RELAY,
            Self::Purge => PURGE,
            Self::Admin => ADMIN,
            Self::Producer => PRODUCER,
            Self::Consumer => CONSUMER,
        }
    }

    /// The role of the database that has those rights.
    pub const fn group(self) -> &'static str {
        match self {
            Self::Relay => "outbox_relay",
            Self::Purge | Self::Admin => "outbox_admin",
            Self::Producer => "outbox_producer",
            Self::Consumer => "outbox_consumer",
        }
    }

    /// Its name in lower case.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Relay => "relay",
            Self::Purge => "purge",
            Self::Admin => "admin",
            Self::Producer => "producer",
            Self::Consumer => "consumer",
        }
    }
}

/// A right that the login lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lacking {
    /// The right as a GRANT names it: `SELECT ON outbox.message`.
    pub right: String,
    /// Whether the login is a member of the role that should have it.
    pub is_member: bool,
}

/// The rights of some roles as `lacking.sql` takes them.
pub(crate) struct Wanted {
    groups: Vec<&'static str>,
    privileges: Vec<&'static str>,
    objects: Vec<&'static str>,
    columns: Vec<&'static str>,
    closed: Vec<&'static str>,
    of_login: bool,
}

impl Wanted {
    /// What the roles of the database must have, and which functions must not be open to everybody.
    pub(crate) fn of_groups() -> Self {
        let rights = GROUPS.iter().flat_map(|role| role.rights());
        let functions = rights.filter(|right| right.0 == "EXECUTE").map(|right| right.1);
        let closed = functions.filter(|name| !OPEN.contains(name));
        let closed = closed.chain(PRIVATE.iter().copied()).collect();
        Self { closed, of_login: false, ..Self::of_login(&GROUPS) }
    }

    fn of_login(roles: &[Login]) -> Self {
        let rights = || roles.iter().flat_map(|role| role.rights());
        Self {
            groups: roles.iter().flat_map(|role| vec![role.group(); role.rights().len()]).collect(),
            privileges: rights().map(|right| right.0).collect(),
            objects: rights().map(|right| right.1).collect(),
            columns: rights().map(|right| right.2).collect(),
            closed: Vec::new(),
            of_login: true,
        }
    }

    pub(crate) fn params<'a>(&'a self, schema: &'a &str) -> [Param<'a>; 7] {
        [
            (schema, Type::TEXT),
            (&self.groups, Type::TEXT_ARRAY),
            (&self.privileges, Type::TEXT_ARRAY),
            (&self.objects, Type::TEXT_ARRAY),
            (&self.columns, Type::TEXT_ARRAY),
            (&self.closed, Type::TEXT_ARRAY),
            (&self.of_login, Type::BOOL),
        ]
    }
}

impl Store {
    /// Lists the rights of that role which the login lacks. It reads only catalogs, so it also
    /// works without an outbox.
    pub async fn lacking(&self, role: impl Into<Login>) -> Result<Vec<Lacking>, Error> {
        let schema = self.schema.name();
        let wanted = Wanted::of_login(&[role.into()]);
        let rows = self.query(include_str!("lacking.sql"), &wanted.params(&schema)).await?;
        let lacking = rows
            .iter()
            .map(|row| Lacking { right: row.get("grant_text"), is_member: row.get("is_member") });
        Ok(lacking.collect())
    }
}
