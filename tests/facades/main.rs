//! The tests of the facades, which keep released APIs.
//!
//! They have a package of their own, because `outbox-admin` brings the command line. Each edit there would otherwise
//! recompile `tests/it`.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod commands;
mod public_types;
mod queries;
