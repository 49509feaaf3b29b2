//! The checker of a fault campaign. It reads the recorded commits, receipts, row changes and
//! faults. It reports broken promises, and duplicates that no fault explains.
//!
//! It shares no code with the relay and never calls it. Start at [`check`]; the files are described
//! in [`history`].

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

pub mod check;
pub mod history;
