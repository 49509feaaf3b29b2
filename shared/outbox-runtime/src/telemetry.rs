//! Logs, metrics and traces.

mod layer;
pub mod logs;
pub(crate) mod metrics;
pub(crate) mod traces;
