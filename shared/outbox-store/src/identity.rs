//! Which source this outbox belongs to, and which places in S3 hold its data.
//!
//! ```text
//! observation.rs   what an outbox says about itself
//! check.rs         the check before every run and verb, which finds moves, new names and copies
//! history.rs       the names, ids and places, and what each change makes of them
//! record.rs        reads and writes those
//! renames.rs       under which name it sent at each time
//! ```

mod check;
pub(crate) mod history;
pub(crate) mod observation;
mod record;
pub(crate) mod renames;
