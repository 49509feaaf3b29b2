//! How much waits where, and what ran lately.

pub(crate) mod activity;
pub(crate) mod backlog;
pub(crate) mod known;
pub(crate) mod overview;
