//! `outbox relay`: the relay as a long-running process, and its health check.

mod drain;
pub(crate) mod engine;
pub(crate) mod health;
pub(crate) mod relay;
