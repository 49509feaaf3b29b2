//! Settings, database connections and logs for your own programs around the outbox, such as a
//! consumer.
//!
//! A program reads its [`Settings`] once, starts its logs with [`logs::init`], and builds a
//! [`pool`]. The pool connects only when it is used, so a database that is down doesn't fail a cold
//! start. [`aws_config()`] finds the region, endpoints and credentials.
//!
//! ```no_run
//! use outbox_lambda::{Program, Settings, logs};
//!
//! # async fn start() -> Result<(), outbox_lambda::Error> {
//! let settings = Settings::from_env(Program::Consumer)?;
//! logs::init(&settings.logs, logs::Stream::Stdout);
//! let pool = outbox_lambda::pool(&settings.database)?;
//! let aws = outbox_lambda::aws_config().await;
//! # Ok(())
//! # }
//! ```
//!
//! Of the settings, use the fields `database`, `schema` and `logs`, and those on the front page of
//! `outbox-engine`. Any release may change the others.
//!
//! Nothing here prints a password or a connection URL, at any log level: not in a message, not in
//! an error's text or source, not in a `Debug` form.

pub use outbox_runtime::{
    CredentialsError, Database, Error, Invocation, Program, SdkConfig, Settings, SettingsError,
    Traces, aws_config, claimed_by, deadline, logs, pool, relay_store,
};
