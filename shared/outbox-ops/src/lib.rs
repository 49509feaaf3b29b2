//! The operator's work: status, doctor, finding and redriving messages, pauses, migrations and the
//! purge.
//!
//! **This crate is internal, and any release may change it.**
//!
//! The command line, the console and the admin function all send a [`Request`], and get a [`Reply`]
//! or a [`Failure`]. Start at [`Request::run`].
//!
//! A verb's struct declares its options once, for JSON and for the command line. The comment of a
//! field with `arg` is that option's help. The program fills the fields with `arg(skip)` itself.
//!
//! A verb's queries are `.sql` files beside it (`outbox_store::statement`). Some are in the
//! store's folder `operator`.
//!
//! This crate sends no outbox message. Only the feature `destinations`, for the doctor, brings in a
//! publisher. The purge and admin functions leave it off.
//!
//! # Where the rules are
//!
//! ```text
//! protocol.rs        which requests only read (via.rs enforces that for read-only operators)
//! selection.rs       the filters of list, redrive, discard and replay
//! status/verdict.rs  whether the outbox is healthy (status/code.rs: the problems, in order)
//! status.rs          a problem's cause, which show and doctor repeat
//! meaning.rs         whether an error code is a problem at once
//! advice.rs          which command helps a dead message
//! doctor.rs          gathers the facts, which the files in doctor/ judge
//! explain.rs         a failed command's sentence
//! purge/pass.rs      when a purge counts as behind
//! purger/terms.rs    the retention and the archive of a purge by hand
//! erase.rs           when an erasure is complete
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

pub mod admission;
mod advice;
mod age;
#[cfg(feature = "args")]
mod args;
mod audit;
mod bookmark;
#[cfg(feature = "sources")]
pub mod catalogue;
mod commit_order;
mod doctor;
mod erase;
mod event;
mod explain;
mod failure;
mod filters;
mod json;
mod limits;
mod locks;
pub mod meaning;
mod messages;
mod migrate;
mod moment;
mod next_step;
mod pause;
mod protocol;
#[cfg(feature = "purge")]
mod purge;
#[cfg(all(feature = "sources", feature = "purge"))]
pub mod purger;
#[cfg(feature = "receivers")]
mod receivers;
mod repairs;
mod replay;
mod reply;
mod selection;
mod sources;
mod status;
mod verify;
pub mod via;
mod walk;
mod words;

pub use advice::{ASK_BEFORE_RESUMING, EXPIRED, IF_DESTINATION_UNKNOWN, MAY_BE_AWS_ID};
pub use age::Age;
#[cfg(feature = "args")]
pub use args::state_listing;
pub use audit::{AuditPage, AuditRow};
pub use commit_order::{CommitOrder, CommitOrderSet};
pub use doctor::{Diagnosis, Doctor, Examined, Finding, Severity, subjects};
pub use erase::{Erase, Erased, ErasedInS3, ErasureEnd, ErasureRow, Handover, body_name};
pub use event::{EXAMPLES, Event, operator_name, read_request};
pub use failure::VerbError;
pub use filters::check_destination;
pub use json::is_default;
pub use locks::{Blocker, add_lock};
pub use messages::action::Action;
pub use messages::dead::{DeadLetters, Meaning};
pub use messages::excerpt::Excerpt;
pub use messages::list::{Item, List, Page};
pub use messages::operation::count::Preview;
pub use messages::operation::save::{RowVersion, RowsToSave, Save, SaveStep};
pub use messages::operation::{Discarded, Operation, Redriven};
pub use messages::payload_text::PayloadText;
pub use messages::show::{
    Explanation, LastError, PastAction, ReplayCopy, Show, Shown, ShownMessage,
};
pub use messages::tail::TAIL_LIMIT;
pub use migrate::{Migrate, MigrateReport, Migrated};
pub use moment::{Moment, read_time};
pub use next_step::NextStep;
pub use outbox_runtime::advice::{Failure, FailureKind, for_a_shell};
pub use outbox_store::{KnownDestination, KnownDestinations};
pub use pause::{Pause, Paused, Resume, Resumed, whose_pause};
pub use protocol::{Effect, Request};
#[cfg(feature = "purge")]
pub use purge::{Purge, PurgeError, PurgeFailure, PurgePreview, PurgeRefusal, PurgeReport};
#[cfg(feature = "receivers")]
pub use receivers::{ReceiverAnswer, ReceiverCheck, WireAttribute, WireForm, WireMessage};
pub use replay::{
    ArchivedBatch, ArchivedLine, CancelReplay, ContinueReplay, Replay, ReplayIds, ReplayPreview,
    ReplaySelection, ReplayState, Replayed, Replays,
};
pub use reply::Reply;
pub use selection::MessageSelection;
pub use sources::{SourceName, SourceNames};
pub use status::activity::{ActivityOptions, ActivityPoint, ActivityReport, ActivityRun};
pub use status::inbox::InboxSize;
pub use status::problem::{Problem, ProblemSeverity};
pub use status::producers::BlockedProducers;
pub use status::verdict::{CUT_NOTES, unknown_destination};
pub use status::waits::Wait;
pub use status::{DestinationRow, Status, StatusOptions, status};
pub use verify::{Probe, TimerRuns};
pub use words::{age_in_words, messages_in_words, name_in_words};
