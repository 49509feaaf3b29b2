//! What every program of ours needs.
//!
//! **This crate is internal, and any release may change it.** Other programs use `outbox-lambda`.
//!
//! `settings` reads the environment, `connect` reaches the database and AWS, and `telemetry` has
//! logs, metrics and traces. `advice` has our failures, and the commands that we suggest.
//!
//! Nothing here prints a password or a connection URL, at any log level: not in a message, not in
//! an error's text or source, not in a `Debug` form.
//!
//! # Where the rules are
//!
//! ```text
//! settings/table.rs               each setting's text, default and range
//! settings/source.rs              a source's database and login
//! settings/database_url.rs        how a URL is read
//! connect/attempt.rs              the order of hosts and addresses, and the time for each
//! connect/connector.rs            when a failed connection is tried again
//! connect/classify.rs             what a failure means
//! connect/lifetime.rs             when a connection is replaced
//! connect/credentials/secret.rs   a rotated password
//! connect/aws/http.rs             connections to AWS after Lambda has frozen the process
//! telemetry/metrics/table.rs      each metric's name and unit
//! telemetry/metrics/selection.rs  which metrics a lean setup writes
//! ```
//!
//! # What must stay true
//!
//! - Database credentials are fetched only to open a connection.

pub mod advice;
pub mod aws_access;
mod connect;
mod file;
mod invocation;
pub mod new_stack;
pub mod settings;
mod telemetry;

pub use aws_config::SdkConfig;
pub use connect::aws::{aws_config, aws_config_in, sign_in, with_fresh_connections};
pub use connect::closable::{ClosablePool, Connectors};
pub use connect::credentials::{Asked, Credentials, CredentialsError, Login};
pub use connect::database::{cancel_statement, connect, pool, pool_with, store};
pub use connect::describe::{Cause, describe};
pub use connect::direct::connect_directly;
pub use connect::doorbell::store_with_doorbell;
pub use connect::error::Error;
pub use connect::explain::explain;
pub use connect::hashed_login::HashedLogin;
pub use connect::relay_pool::relay_store;
pub use file::plain_text;
pub use invocation::{AnyEvent, Invocation, claimed_by, deadline};
pub use settings::{Database, Program, Settings, SettingsError};
pub use telemetry::logs;
pub use telemetry::metrics::{
    ALL as METRICS, DestinationMetrics, FunctionMetrics, MeasuredRun, Metric, RelayMetrics, Unit,
};
pub use telemetry::traces::Traces;
