//! What an erasure carries from one request to the next. The admin function keeps nothing.

use outbox_store::Identity;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Erased;
use super::named::NamedMessages;

/// An erasure that has begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureState {
    /// What it has done so far.
    #[serde(flatten)]
    pub erased: Erased,
    /// Whether the destination has not been seen yet. The archive may still have it.
    pub is_destination_unknown: bool,
    /// Its name in the audit.
    pub(super) operation: Uuid,
    /// What the request's ids have led to.
    pub(super) named: Option<NamedMessages>,
}

/// The reply to a step. A script reads the fields of [`Erased`] at its top level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureStep {
    /// Send it with the next request.
    #[serde(flatten)]
    pub state: ErasureState,
    /// How the names of the bodies of this step's messages begin, if they have any.
    pub body_names: Vec<String>,
    /// What the program has to do now.
    pub next: AfterStep,
}

/// What follows a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AfterStep {
    /// Another step.
    Search {
        /// Where it starts.
        position: SearchPosition,
        /// How long to wait before it.
        wait_ms: u64,
    },
    /// The work in S3.
    Handover(Box<Handover>),
}

/// What is searched, and after which id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SearchPosition {
    /// The messages.
    Table(i64),
    /// Earlier erasures may have left bodies behind, whose rows are purged by now.
    Audit(i64),
}

/// What the program needs for its work in S3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// Says which objects are this outbox's, and which places may be changed.
    pub identity: Identity,
    /// Uploads to the archive that began before the rows were erased, and have not ended.
    pub uploads: Vec<Uuid>,
    /// The recorded archives in which no purge has stored an object.
    #[serde(default)]
    pub unused_archives: Vec<String>,
}
