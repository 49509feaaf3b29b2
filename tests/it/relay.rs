//! The relay claims, sends and marks messages, and keeps its guarantees through faults.

pub(crate) mod bookmark;
mod breaker;
mod busy_group;
mod chaos;
pub(crate) mod claim;
mod crash;
mod dead_message_in_group;
mod doorbell;
mod end_to_end;
mod expiry;
mod fairness;
pub(crate) mod kept_target;
mod kill_matrix;
mod linger;
mod mark;
mod model_conformance;
mod order;
mod outage;
mod poison_message;
mod rejected_messages;
mod rewritten_tables;
mod run;
mod service_and_function;
mod unordered_groups;
mod unsent_claims;
mod unsent_reasons;
pub(crate) mod wake;
