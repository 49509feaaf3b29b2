//! Some of the operator's queries. The relay sends messages without any of them.
//!
//! Add nothing here. A new query goes beside its verb in `outbox-ops`.

pub(crate) mod audit;
pub(crate) mod bench;
pub(crate) mod doctor;
pub(crate) mod messages;
pub(crate) mod pause;
pub(crate) mod purge;
pub(crate) mod status;

/// The destination of `outbox verify`, as in `sql/schema/probe.sql`.
pub const PROBE_DESTINATION: &str = "_outbox_verify";
