//! Finding and showing messages, and redriving or discarding them.

pub(crate) mod batches;
pub(crate) mod change;
pub(crate) mod criteria;
pub(crate) mod cutoff;
pub(crate) mod dead;
pub(crate) mod dead_groups;
pub(crate) mod discard;
pub(crate) mod listing;
pub(crate) mod pending;
pub(crate) mod redrive;
mod run;
pub(crate) mod show;
pub(crate) mod tail;
pub(crate) mod type_counts;
