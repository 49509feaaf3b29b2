//! The operator's verbs: what is waiting, what is dead, and what is to be done about it.
//!
//! A [`Command`] goes in and a [`Reply`] comes out, both of them plain JSON, so that the admin function
//! and the command line `outbox` know the same verbs by the same names. Start at [`execute`], or at [`FullCommand`] for all options.
//!
//! With the feature `purge` there is [`Purge`] too, which deletes what is dispatched and old.
//!
//! The library sends no outbox message. Only the feature `destinations`, for the doctor, brings in a publisher. The purge and admin
//! functions leave it off.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod action;
mod age;
mod command;
mod doctor;
mod error;
mod list;
pub mod meaning;
mod migrate;
mod moment;
mod operation;
mod pause;
#[cfg(feature = "purge")]
mod purge;
mod query;
mod repairs;
mod show;
mod status;
pub mod via;
mod words;

pub use action::Action;
pub use age::Age;
pub use command::{
    Command, FullCommand, FullReply, FullRequest, Reply, Request, execute, operator_name,
};
#[cfg(feature = "destinations")]
pub use doctor::address;
pub use doctor::{Diagnosis, Doctor, Examined, Finding, Severity};
pub use error::{Error, how_to_grant, so_far};
pub use list::{Item, List, Page};
pub use migrate::{Migrate, Migrated};
pub use moment::{Moment, read_time};
pub use operation::{Discarded, Operation, Preview, Redriven};
pub use outbox_store::{Login, Reach, Role, State, TimeLimits};
pub use pause::{Pause, Paused, Resume, Resumed};
#[cfg(feature = "purge")]
pub use purge::{Purge, PurgeError, PurgeFailure, PurgePreview, PurgeReport};
pub use query::Query;
pub use repairs::{lost_ids, lost_rights};
pub use show::{Deed, LastError, Show, Shown, ShownMessage};
pub use status::{
    Facts, OLDEST_DUE_LIMIT_SECONDS, PURGE_LIMIT_SECONDS, Problem, RELAY_LIMIT_SECONDS,
    SLOT_LIMIT_TRANSACTIONS, Status, StatusOptions, TRANSACTION_LIMIT_SECONDS, status,
};
pub use words::{age_in_words, for_a_shell, messages_in_words, messages_wait_in_words};
