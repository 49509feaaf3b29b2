//! Tests of the facade crates, which preserve the released APIs.
//!
//! They are a separate package because `outbox-admin` depends on the CLI. Otherwise every edit to
//! the CLI would recompile `tests/it`.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod commands;
mod public_types;
mod queries;
