//! Settings, database connections, logs and metrics for your own programs around the outbox, such
//! as a consumer.
//!
//! A program reads its [`Settings`] once, starts its logs with [`logs::init`], and builds a
//! [`pool`]. The pool connects only when it is used, so a database that is down doesn't fail a cold
//! start. [`aws_config()`] finds the region, endpoints and credentials. When the store fails,
//! [`describe()`] returns a code and one sentence.
//!
//! ```no_run
//! use outbox_lambda::{Program, Settings, logs};
//!
//! # async fn start() -> Result<(), outbox_lambda::Error> {
//! let settings = Settings::from_env(Program::Relay)?;
//! logs::init(&settings.logs, logs::Stream::Stdout);
//! let pool = outbox_lambda::pool(&settings.database)?;
//! let aws = outbox_lambda::aws_config().await;
//! # Ok(())
//! # }
//! ```
//!
//! Nothing here prints a password or a connection URL, at any log level: not in a message, not in
//! an error's text or source, not in a `Debug` form.
//!
//! This crate only keeps a released API. The work is done in the internal crate `outbox-runtime`.
//! Its types are re-exported, except for those that grow with each new setting or metric. Those are
//! frozen copies.

mod metrics;
pub mod settings;

pub use metrics::{Metrics, Run, RunMetrics};
pub use outbox_runtime::{
    AnyEvent, Asked, Cause, Credentials, CredentialsError, DestinationMetrics, Error, Invocation,
    Login, METRICS, Metric, SdkConfig, Text, Traces, Unit, aws_config, aws_config_in, claimed_by,
    connect, connect_directly, deadline, describe, explain, logs, plain_text, pool, pool_with,
    sign_in,
};
pub use settings::{Database, Program, Settings, SettingsError};
