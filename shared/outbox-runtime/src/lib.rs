//! What every program of ours needs: settings, connections and telemetry.
//!
//! **This crate is internal, and any release may change it.** Other programs use `outbox-lambda`.
//!
//! A program reads its [`Settings`] once, starts its logs with [`logs::init`], and builds a [`pool`]. The pool connects only
//! when it is used, so a database that is down doesn't fail a cold start. [`aws_config()`] finds the region, endpoints and
//! credentials. When the store fails, [`describe()`] returns a code and one sentence. A function reports its runs as [`FunctionMetrics`].
//!
//! ```no_run
//! use outbox_runtime::{Program, Settings, logs};
//!
//! # async fn start() -> Result<(), outbox_runtime::Error> {
//! let settings = Settings::from_env(Program::Relay)?;
//! logs::init(&settings.logs, logs::Stream::Stdout);
//! let pool = outbox_runtime::pool(&settings.database)?;
//! let aws = outbox_runtime::aws_config().await;
//! # Ok(())
//! # }
//! ```
//!
//! Nothing here prints a password or a connection URL, at any log level: not in a message, not in an
//! error's text or source, not in a `Debug` form.

pub mod aws_access;
mod connect;
mod file;
mod invocation;
pub mod new_stack;
pub mod settings;
mod telemetry;

pub use aws_config::SdkConfig;
pub use connect::aws::{aws_config, aws_config_in, sign_in};
pub use connect::closable::{ClosablePool, Connectors};
pub use connect::credentials::{Asked, Credentials, CredentialsError, Login};
pub use connect::database::{cancel_statement, connect, pool, pool_with, store};
pub use connect::describe::{Cause, describe};
pub use connect::direct::connect_directly;
pub use connect::doorbell::store_with_doorbell;
pub use connect::error::Error;
pub use connect::explain::explain;
pub use connect::hashed_login::HashedLogin;
pub use file::{Text, plain_text};
pub use invocation::{AnyEvent, Invocation, claimed_by, deadline};
pub use settings::{Database, Program, Settings, SettingsError};
pub use telemetry::logs;
pub use telemetry::metrics::{
    ALL as METRICS, DestinationMetrics, FunctionMetrics, MeasuredRun, Metric, RelayMetrics, Unit,
};
pub use telemetry::traces::Traces;
