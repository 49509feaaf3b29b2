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
//! A verb is a file and the folder of the same name, with its request, its `.sql` files
//! (`outbox_store::statement`) and its reply. Redrive and discard share `change`.
//!
//! This crate sends no outbox message. Only the feature `destinations`, for the doctor, brings in a
//! publisher. The purge and admin functions leave it off.
//!
//! # Where the rules are
//!
//! ```text
//! protocol.rs        which requests only read (via.rs enforces that for read-only operators)
//! selection.rs       the filters of list, redrive, discard and replay
//! change.rs          what a redrive or a discard does (selection/cutoff.rs: what a count keeps it to)
//! change/batches.rs  its batches and steps (redrive.sql: its rate)
//! status/verdict.rs  whether the outbox is healthy (status/code.rs: the problems, in order)
//! status.rs          a problem's cause, which show and doctor repeat
//! meaning.rs         whether an error code is a problem at once
//! advice.rs          which command helps a dead message
//! doctor.rs          gathers the facts, which the files in doctor/ judge
//! explain.rs         a failed command's sentence
//! purge/pass.rs      when a purge counts as behind
//! purge/terms.rs     the retention and the archive of a purge
//! erase.rs           when an erasure is complete
//! give_up.rs         which failures a give-up takes (status/verdict/consumers.rs: which are problems)
//! ```
//!
//! # What must stay true
//!
//! - `outbox status`, `doctor` and the bookmark's start read a limited number of table pages,
//!   however many messages are delayed or dead. Only the comparison of a bookmark with the table
//!   reads them all. A cut count says so, and status is never healthy while a message is overdue or
//!   keeps failing in a consumer.
//! - `list`, `redrive`, `discard` and `replay` share one selection (`selection.sql`). A filter is
//!   applied or refused, also during an upgrade.
//! - A statement that changes messages records their ids in `audit.changed_ids`. A history states
//!   only what those, or a row's other columns, prove. `show/replays_of.sql` derives replays, so it
//!   must select as `walk.sql` and `outbox.step_replay` do.
//! - A resume ends another operator's pause only with a yes. A yes at a prompt or in the console
//!   covers only the pause that was shown.
//! - A purge announces an upload before it reads the messages, and an erasure waits for it.
//! - An unset value never keeps less than the outbox's record says. `purge/terms.rs` chooses for
//!   every purge.
//! - A purge deletes no id that an unfinished replay has yet to read, and archives nothing among
//!   large bodies.
//! - A purge records the latest time of sending in an object before it deletes the rows. A replay
//!   lists the archive only after its start.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod activity;
pub mod admission;
mod advice;
mod age;
mod archive_state;
#[cfg(feature = "args")]
mod args;
mod audit;
mod bench;
mod bookmark;
#[cfg(feature = "sources")]
pub mod catalogue;
mod change;
mod commit_order;
mod dead;
mod destinations;
mod doctor;
mod erase;
mod event;
mod explain;
mod failure;
mod give_up;
mod json;
mod limits;
mod list;
mod locks;
pub mod meaning;
mod migrate;
mod moment;
mod next_step;
mod pause;
mod protocol;
#[cfg(feature = "purge")]
pub mod purge;
#[cfg(feature = "receivers")]
mod receivers;
mod repairs;
mod replay;
mod reply;
mod selection;
mod show;
mod sources;
mod status;
mod tail;
mod verify;
pub mod via;
mod words;

pub use activity::{ActivityOptions, ActivityPoint, ActivityReport, ActivityRun};
pub use advice::{ASK_BEFORE_RESUMING, EXPIRED, IF_DESTINATION_UNKNOWN, MAY_BE_AWS_ID};
pub use age::Age;
#[cfg(feature = "args")]
pub use args::{filter_args, state_listing};
pub use audit::{AuditPage, AuditRow};
pub use bench::{Bench, BenchServer, LeftOver, Written};
pub use change::Operation;
pub use change::action::Action;
pub use change::count::{PendingCount, Preview, TypeCount, TypeCounts};
pub use change::discard::Discarded;
pub use change::discard::save::{RowVersion, RowsToSave, Save, SaveStep};
pub use change::kind::{Change, Takes};
pub use change::progress::Progress;
pub use change::redrive::Redriven;
pub use commit_order::{CommitOrder, CommitOrderSet};
pub use dead::{DeadCause, DeadCount, DeadLetters, Meaning};
pub use destinations::{ALL_DESTINATIONS, KnownDestination, KnownDestinations};
pub use doctor::{Diagnosis, Doctor, Examined, Finding, Severity, subjects};
pub use erase::{
    AfterStep, BodyOwners, ContinueErase, EndErase, Erase, Erased, ErasedInS3, ErasureEnd,
    ErasureMatch, ErasureRow, ErasureState, ErasureStep, Handover, MadeBy, PossibleCopies,
    SearchPosition, Sought, body_name,
};
pub use event::{EXAMPLES, Event, operator_name, read_request};
pub use failure::VerbError;
pub use give_up::{FailureCause, FailureSelection, GiveUp, GivenUp};
pub use json::is_default;
pub use limits::{BEFORE_FIRST_ID, COUNTED_ROWS};
pub use list::List;
pub use list::clues::Clue;
pub use list::excerpt::Excerpt;
pub use list::page::{Item, Page};
pub use list::payload_text::PayloadText;
pub use locks::{Blocker, add_lock};
pub use migrate::{Migrate, MigrateReport, Migrated};
pub use moment::{Moment, read_time};
pub use next_step::NextStep;
pub use outbox_runtime::advice::{Failure, FailureKind, for_a_shell};
pub use pause::{Pause, Paused, Resume, Resumed, TargetChange, whose_pause};
pub use protocol::{Effect, Request};
#[cfg(feature = "receivers")]
pub use receivers::{ReceiverAnswer, ReceiverCheck, WireAttribute, WireForm, WireMessage};
pub use replay::archive_line::ArchiveLine;
pub use replay::{
    ArchivedBatch, ArchivedLine, CancelReplay, ContinueReplay, RenamedPart, Replay, ReplayIds,
    ReplayPreview, ReplaySelection, ReplayState, Replayed, Replays,
};
pub use reply::Reply;
pub use selection::MessageSelection;
pub use selection::criteria::shared_file;
pub use selection::cutoff::{Cutoff, clock_ms};
pub use selection::filters::check_destination;
pub use selection::state::State;
pub use show::{LastError, PastAction, Receipt, ReplayCopy, Show, Shown, ShownMessage};
pub use sources::{SourceName, SourceNames};
pub use status::backlog::{Backlog, read_backlog};
pub use status::counted::{DestinationStatus, count_destinations};
pub use status::database::{
    DatabaseStatus, OpenTransaction, PreparedTransaction, SlotHorizon, Storage, database_status,
};
pub use status::failing::FailingCount;
pub use status::inbox::InboxSize;
pub use status::problem::{Problem, ProblemSeverity};
pub use status::producers::BlockedProducers;
pub use status::states::{ActivePause, OpenBreaker};
pub use status::verdict::{CUT_NOTES, unknown_destination};
pub use status::waits::Wait;
pub use status::{DestinationRow, Status, StatusOptions, status};
pub use tail::{Followed, Seen, TAIL_LIMIT};
pub use verify::{Probe, TimerRuns};
pub use words::{age_in_words, messages_in_words, name_in_words};
