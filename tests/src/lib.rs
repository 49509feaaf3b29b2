//! Support for the integration tests: temporary databases and queues, scripted endpoints that
//! inject faults, and the real programs as child processes.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

pub mod bucket;
mod clock;
#[cfg(feature = "otel")]
pub mod collector;
mod consumer;
mod database;
pub mod endpoint;
mod eventually;
mod http;
mod lambda;
mod local;
pub mod postgres;
mod preload;
mod program;
pub mod proxy;
mod queue;
mod recorder;
mod relay;
mod resolver;
mod runtime;
mod s3;
mod secret;
pub mod server;
mod teardown;
pub mod tls;

pub use bucket::Bucket;
pub use clock::ClockShift;
pub use consumer::consumer;
pub use database::{Database, committed};
pub use eventually::{Limit, eventually, patiently, with_enough_time};
pub use lambda::{Invoked, LambdaAnswer, ScriptedLambda};
pub use local::{pgbouncer, postgres_bin, tracking_pgbouncer};
pub use program::{Ended, Process, program, program_at};
pub use queue::{Bus, Polled, Queue, Received, Topic};
pub use recorder::{Call, Recorder};
pub use relay::{destinations, late_retries, queue_at, relay};
pub use resolver::Resolver;
pub use runtime::Function;
pub use s3::ScriptedS3;
pub use secret::Secret;
