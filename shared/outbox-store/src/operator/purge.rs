//! Deleting dispatched messages after their retention, with or without an archive.

pub(crate) mod archived;
pub(crate) mod delete;
pub(crate) mod replays;
