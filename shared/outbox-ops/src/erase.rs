//! Erasure: removes the contents of the selected messages from the database.
//!
//! The admin function does one short step for each request. The program `outbox` sends the steps,
//! and then erases the copies in S3 with the operator's own credentials. It gives the operator or
//! the console one [`Erased`], when all of that is done.
//!
//! ```text
//! erase            takes the first step in the database      steps.rs
//! continue_erase   takes the next one
//! uploads          lists the purges' uploads to the archive  handover.rs
//! body_owners      looks up the messages of large bodies
//! possible_copies  judges the replays with new ids           possible_copies.rs
//! end_erase        records what is left in S3
//! ```

pub(crate) mod handover;
mod named;
mod possible_copies;
mod sought;
mod state;
mod steps;

pub use handover::{BodyOwners, EndErase, ErasureEnd, ErasureRow};
pub use possible_copies::PossibleCopies;
use serde::{Deserialize, Serialize};
use serde_json::{Map, json};
pub use sought::{ErasureMatch, MadeBy, Sought};
pub use state::{AfterStep, ErasureState, ErasureStep, Handover, SearchPosition};
pub use steps::ContinueErase;
use uuid::Uuid;

use crate::failure::VerbError;
use crate::moment::Moment;
use crate::selection::MessageSelection;
use crate::selection::cutoff::Cutoff;

/// Which messages to erase, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(default, deny_unknown_fields)]
pub struct Erase {
    /// Which messages. [`Erase::check`] refuses the filters that are not in [`Erase::FILTERS`].
    #[serde(flatten)]
    #[cfg_attr(feature = "args", command(flatten))]
    pub selection: MessageSelection,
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
    /// For a destination that the database doesn't know: whether the program has found it in the
    /// archive, or could not search there. Without this, such an erasure is refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "args", arg(skip))]
    pub is_destination_archived: Option<bool>,
}

/// What an erasure did, or would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Erased {
    /// False after a step that is not the last.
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
    /// Set by a dry run. Pass it on with the erasure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub counted: Option<Cutoff>,
    /// The start of the selected range as a time, even if it was given as an age.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub since: Option<Moment>,
    /// The end of that range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "_typescript", ts(as = "Option<String>", optional))]
    pub until: Option<Moment>,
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
    /// Whether it knows of any place in S3.
    pub fn has_places(&self) -> bool {
        !self.archives.is_empty() || !self.bodies.is_empty()
    }

    /// Whether it left nothing behind that it knows of.
    pub fn is_complete(&self) -> bool {
        let is_done_in_s3 = match &self.in_s3 {
            Some(in_s3) => in_s3.n_left == 0,
            None => !self.has_places(),
        };
        self.waiting == 0 && self.left.is_empty() && is_done_in_s3
    }

    /// Adds a note if it has found nothing. A script and the console would see only a success.
    pub fn note_if_nothing_matches(&mut self) {
        let n_in_s3 = self.in_s3.as_ref().map_or(0, |in_s3| in_s3.archived_messages + in_s3.bodies);
        if self.erased + self.erased_before + self.waiting + n_in_s3 > 0 {
            return;
        }
        if self.is_complete() {
            let advice = "check the spelling, unless the messages were purged or erased earlier";
            self.notes.push(format!("no message matches: {advice}"));
        } else if self.left.is_empty() {
            self.notes.push("no message in the table matches".to_owned());
        }
    }
}

/// How the name of a message's large body begins. Its size follows.
pub fn body_name(message_id: Uuid, id: i64) -> String {
    format!("{message_id}-{id}-")
}

impl Erase {
    /// The filters that it takes. The others describe a state, which a message's copies in S3
    /// don't have.
    pub const FILTERS: [&'static str; 8] = [
        "row_ids",
        "message_id",
        "destination",
        "message_type",
        "message_group",
        "correlation_id",
        "since",
        "until",
    ];

    /// Checks everything that needs no database.
    ///
    /// # Errors
    /// [`VerbError::Usage`] says what is wrong, and never quotes the group or correlation id.
    pub fn check(&self) -> Result<(), VerbError> {
        let given = json!(self.selection);
        let mut names = given.as_object().into_iter().flat_map(Map::keys);
        if let Some(name) = names.find(|name| !Self::FILTERS.contains(&name.as_str())) {
            return Err(VerbError::Usage(format!("an erasure can't select by `{name}`")));
        }
        self.selection.check(None)?;
        let narrowing = MessageSelection { destination: None, ..self.selection.clone() };
        let problem = if narrowing == MessageSelection::default() {
            "select the messages by id, or by `message_group`, `correlation_id`, `message_id`, \
             `message_type`, `since` or `until`"
        } else if !self.dry_run && self.reason.trim().is_empty() {
            "an erasure needs a reason for the audit log, for example `reason` \"request 2031\""
        } else {
            return Ok(());
        };
        Err(VerbError::Usage(problem.to_owned()))
    }

    /// The refusal of a destination that nothing knows.
    pub fn unknown_destination(&self) -> VerbError {
        VerbError::Usage(format!(
            "no relay, message or archive has the destination {:?}: check its spelling. Nothing \
             was erased",
            self.selection.destination.as_deref().unwrap_or_default()
        ))
    }

    /// The group or correlation id.
    fn key(&self) -> Option<&str> {
        self.selection.message_group.as_deref().or(self.selection.correlation_id.as_deref())
    }

    /// The key, if no filter but the destination narrows it. Only then must its name go too.
    fn whole_key(&self) -> Option<&str> {
        let MessageSelection { message_group, correlation_id, .. } = &self.selection;
        let others = MessageSelection {
            destination: None,
            message_group: None,
            correlation_id: None,
            ..self.selection.clone()
        };
        let is_one_key = message_group.is_some() != correlation_id.is_some();
        self.key().filter(|_| is_one_key && others == MessageSelection::default())
    }
}
