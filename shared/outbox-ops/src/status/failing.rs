//! The messages that are failing in this database's consumers.

use std::time::Duration;

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, Row, milliseconds, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::give_up::FailureSelection;

/// How many of a consumer's repeated failures are read, and how many of its single ones. Each costs
/// a lookup in the inbox.
const MOST_MESSAGES: i64 = 1_000;

pub(super) const MOST_GROUPS: usize = 100;

/// The messages of one type that fail in one consumer with one error.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct FailingCount {
    /// The consumer's name.
    pub consumer: String,
    /// `None` if they have no type, or can't be read.
    pub message_type: Option<String>,
    /// The last error's class, SQLSTATE or code. `None` if no delivery has reported one.
    pub error_type: Option<String>,
    /// How many they are.
    pub messages: i64,
    /// Whether the consumer has more failures than were counted.
    pub is_cut: bool,
    /// The age of the first failure, in seconds.
    pub oldest_seconds: f64,
    /// The age of the last failure, in seconds.
    pub latest_seconds: f64,
    /// The age of the first failure among the messages that have failed more than once.
    pub repeated_seconds: Option<f64>,
    /// The oldest message that has failed more than once, or else the oldest.
    pub message_id: Uuid,
    /// What `give-up` needs to take them. It names only that message if no filter fits them alone,
    /// or if some have failed only once.
    #[derive_args(with = selection)]
    pub selection: FailureSelection,
}

fn selection(row: &Row) -> FailureSelection {
    let consumer = row.get("consumer");
    let (message_type, code): (Option<String>, Option<String>) =
        (row.get("message_type"), row.get("error_type"));
    let is_given = |text: &Option<String>| text.as_ref().is_some_and(|text| !text.is_empty());
    // A message that has failed only once may well succeed, and many errors share one class.
    let keep_failing = row.get::<_, bool>("are_all_repeated") && !row.get::<_, bool>("is_cut");
    if row.get::<_, i64>("messages") > 1
        && keep_failing
        && is_given(&message_type)
        && is_given(&code)
    {
        FailureSelection { consumer, message_type, code, ..FailureSelection::default() }
    } else {
        FailureSelection::one(consumer, row.get("message_id"), row.get("sent_by"))
    }
}

impl FailingCount {
    /// Returns `None` if no consumer has recorded a failure here. A redelivery that has only begun
    /// is no failure, and is left out until it is older than `limit`.
    pub(super) async fn find(store: &Store, limit: Duration) -> Result<Option<Vec<Self>>, Error> {
        if !store.query::<bool>(sql!("has_failures.sql")).await? {
            return Ok(None);
        }
        let most_groups = i64::try_from(MOST_GROUPS).unwrap_or(i64::MAX);
        let limit = milliseconds(limit);
        store.guarded(sql!("failing.sql", MOST_MESSAGES, limit, most_groups)).await.map(Some)
    }
}
