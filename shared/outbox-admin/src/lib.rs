//! The operator's verbs as a library: status, doctor, list, show, redrive, discard, pause and
//! resume.
//!
//! A [`Command`] goes in and a [`Reply`] comes out. Both are the JSON that the admin function takes
//! and returns. Start at [`execute`], or at [`FullCommand`] for all options. With the feature
//! `purge`, `Purge` deletes old dispatched messages.
//!
//! This crate only keeps a released API. The work is done in the internal crate `outbox-ops`. Its
//! types are re-exported while they are as released. The others are frozen copies, and don't get
//! new fields or verbs.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod command;
mod convert;
mod doctor;
mod error;
mod full;
mod options;
mod query;
mod replies;
mod status;
pub mod via;

pub use command::{Command, Reply, Request};
pub use doctor::Doctor;
pub use error::{Error, so_far};
pub use full::{FullCommand, FullReply, FullRequest, execute};
pub use options::{List, Operation, Pause, Resume, Show};
pub use outbox_ops::{
    Action, Age, Diagnosis, Examined, Finding, Migrate, Migrated, Moment, OLDEST_DUE_LIMIT_SECONDS,
    PURGE_LIMIT_SECONDS, PastAction as Deed, RELAY_LIMIT_SECONDS, SLOT_LIMIT_TRANSACTIONS,
    Severity, StatusOptions, TRANSACTION_LIMIT_SECONDS, age_in_words, for_a_shell, how_to_grant,
    lost_ids, lost_rights, meaning, messages_in_words, messages_wait_in_words, operator_name,
    read_time,
};
#[cfg(feature = "purge")]
pub use outbox_ops::{Purge, PurgeError, PurgeFailure, PurgePreview, PurgeReport};
pub use outbox_store::{Login, Reach, Role, State, TimeLimits};
pub use query::Query;
pub use replies::{
    Discarded, Item, LastError, Page, Paused, Preview, Redriven, Resumed, Shown, ShownMessage,
};
pub use status::{Facts, Problem, Status, status};
