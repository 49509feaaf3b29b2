//! Erasure: removes the contents and the name of one group or correlation id from the database.
//!
//! The request `erase` has the fields of [`Erase`], and the reply is [`Erased`], also to a dry run.
//! The admin function does one short step for each request. The program `outbox` sends the steps,
//! and then erases the copies in S3 with the operator's own credentials. So the console gets one
//! reply, when all of that is done.

mod steps;

use macro_rules_attribute::derive;
use outbox_store::statement::FromRow;
use outbox_store::{Identity, PlacesInS3};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::failure::VerbError;
use crate::selection::MessageSelection;
use crate::selection::cutoff::Cutoff;

/// Whose messages to erase, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(default, deny_unknown_fields)]
pub struct Erase {
    /// Erase this message group
    #[serde(alias = "group")]
    #[cfg_attr(feature = "args", arg(long = "group", value_name = "GROUP"))]
    pub message_group: Option<String>,
    /// Erase this correlation id
    #[cfg_attr(feature = "args", arg(long, value_name = "ID"))]
    pub correlation_id: Option<String>,
    /// Only in this destination
    #[cfg_attr(feature = "args", arg(long, value_name = "NAME"))]
    pub destination: Option<String>,
    /// Only counts.
    #[cfg_attr(feature = "args", arg(skip))]
    pub dry_run: bool,
    /// The reason, which `outbox.audit` records.
    #[cfg_attr(feature = "args", arg(skip))]
    pub reason: String,
    /// Also search this archive, or confirm that it is this database's; may be repeated
    #[cfg_attr(feature = "args", arg(long = "archive", value_name = "s3://BUCKET/PREFIX"))]
    pub archives: Vec<String>,
    /// The same for an S3 location of large bodies; may be repeated
    #[cfg_attr(feature = "args", arg(long, value_name = "s3://BUCKET/PREFIX"))]
    pub bodies: Vec<String>,
    /// Also erase what other outboxes stored in these S3 locations, such as a deleted one of the
    /// same name
    #[serde(skip_serializing)] // Only the program reads it.
    #[cfg_attr(feature = "args", arg(long))]
    pub other_outboxes: bool,
    /// Only name the S3 locations, and leave them as they are
    #[cfg_attr(feature = "args", arg(long))]
    pub skip_s3: bool,
    /// From the reply to its dry run. It then erases only the messages that were counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "args", arg(skip))]
    pub counted: Option<Cutoff>,
    /// The reply to the previous step.
    #[cfg_attr(feature = "args", arg(skip))]
    pub so_far: Option<Erased>,
    /// After the last step: ids of messages with a body in S3. The reply then has their rows, and
    /// in `body_names` their names from before a redrive.
    #[cfg_attr(feature = "args", arg(skip))]
    pub archived_ids: Vec<i64>,
    /// After the program's work in S3: the result to record.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "args", arg(skip))]
    pub end: Option<ErasureEnd>,
}

/// How an erasure ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErasureEnd {
    /// Nothing is left.
    Complete,
    /// Copies are left in these places, which the outbox has not recorded.
    LeftAt(PlacesInS3),
}

/// What the program needs for its work in S3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    operation: Uuid,
    /// Says which objects are this outbox's, and which places may be changed.
    pub identity: Identity,
    /// Uploads to the archive that began before the rows were erased, and have not ended.
    pub uploads: Vec<Uuid>,
    /// The rows of the request's `archived_ids`.
    pub rows: Vec<ErasureRow>,
}

/// A message that is still in the table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[expect(missing_docs, reason = "the columns of erasure_rows.sql")]
pub struct ErasureRow {
    pub id: i64,
    pub message_id: Uuid,
    pub destination: String,
    pub is_erased: bool,
    pub holds_group: bool,
}

/// What an erasure did, or would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Erased {
    /// False after a step that is not the last. Send this reply back as `so_far`.
    pub is_finished: bool,
    /// Dispatched and dead messages that lost their payload and headers.
    pub erased: u64,
    /// Those that an earlier erasure had emptied.
    pub erased_before: u64,
    /// Pending messages. They keep their payload, and will be sent.
    pub waiting: u64,
    /// The ids of the first of them.
    pub waiting_ids: Vec<i64>,
    /// Messages of other destinations than the one that was named. They stay as they are.
    pub elsewhere: u64,
    /// What else in the database may still hold a copy, each with the cause.
    pub left: Vec<String>,
    /// What is worth knowing, but holds no copy of the selected messages.
    pub notes: Vec<String>,
    /// The archives, which may hold purged messages.
    pub archives: Vec<String>,
    /// The places of large bodies.
    pub bodies: Vec<String>,
    /// What the program did in those places. It is absent if they were not searched.
    pub in_s3: Option<ErasedInS3>,
    /// For the messages of this step: how the names of their bodies begin, if they have any.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub body_names: Vec<String>,
    /// Set by a dry run. Pass it on with the erasure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub counted: Option<Cutoff>,
    /// Set by the last step.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handover: Option<Box<Handover>>,
    /// Where the next step starts.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next: Option<NextSearch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct NextSearch {
    operation: Uuid,
    place: SearchPosition,
    wait_ms: u64,
}

/// What is searched, and after which id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SearchPosition {
    Table(i64),
    /// Earlier erasures may have left bodies behind, whose rows are purged by now.
    Audit(i64),
}

/// What an erasure did in S3, or would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct ErasedInS3 {
    /// Lines that were removed from the archives.
    pub archived_messages: u64,
    /// Large bodies that were deleted.
    pub bodies: u64,
    /// What may still hold a copy, each with the cause.
    pub left: Vec<String>,
    /// How many there are in all.
    pub n_left: u64,
}

impl Erased {
    /// Whether it left nothing behind that it knows of.
    pub fn is_complete(&self) -> bool {
        let is_done_in_s3 = match &self.in_s3 {
            Some(in_s3) => in_s3.n_left == 0,
            None => self.archives.is_empty() && self.bodies.is_empty(),
        };
        self.waiting == 0 && self.left.is_empty() && is_done_in_s3
    }

    /// How long to wait before the next step, unless this was the last.
    pub fn wait_ms(&self) -> Option<u64> {
        self.next.map(|next| next.wait_ms)
    }
}

/// How the name of a message's large body begins. Its size follows.
pub fn body_name(message_id: Uuid, id: i64) -> String {
    format!("{message_id}-{id}-")
}

impl Erase {
    /// Checks everything that needs no database.
    ///
    /// # Errors
    /// [`VerbError::Usage`] says what is wrong, and never quotes the group or correlation id.
    pub fn check(&self) -> Result<(), VerbError> {
        let selection = MessageSelection {
            destination: self.destination.clone(),
            message_group: self.message_group.clone(),
            correlation_id: self.correlation_id.clone(),
            ..MessageSelection::default()
        };
        selection.check_texts()?;
        let problem = match (&self.message_group, &self.correlation_id) {
            (None, None) | (Some(_), Some(_)) => "name either one group or one correlation id",
            _ if !self.dry_run && self.reason.trim().is_empty() => {
                "an erasure needs a reason for the audit log, for example `reason` \"request 2031\""
            }
            _ => return Ok(()),
        };
        Err(VerbError::Usage(problem.to_owned()))
    }

    /// The group or correlation id.
    fn key(&self) -> &str {
        self.message_group.as_deref().or(self.correlation_id.as_deref()).unwrap_or_default()
    }
}
