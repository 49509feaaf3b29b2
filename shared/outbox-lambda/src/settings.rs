//! The settings, read once from the environment. All mistakes in them are reported together.

use std::ffi::OsString;
use std::time::Duration;

use outbox::{Destinations, RunPolicy, S3Location};
pub use outbox_runtime::settings::{
    Allowed, Database, FanOut, LogFormat, Logs, Migration, Program, SECTIONS, Setting,
    SettingsError, WhenUnset, all, database_setting, run_interval, via, wake_queue,
};

/// A program's settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The database, and how to sign in.
    pub database: Database,
    /// The schema of the outbox tables and functions.
    pub schema: String,
    /// Settings of the relay.
    pub relay: Relay,
    /// Settings of the purge.
    pub purge: Purge,
    /// What is logged, and how.
    pub logs: Logs,
    /// The namespace of a function's metrics; none if they are switched off.
    pub metrics_namespace: Option<String>,
}

/// Settings of the relay.
#[derive(Clone, Debug)]
pub struct Relay {
    /// Where messages go. A relay's is never empty; another program's may be.
    pub destinations: Destinations,
    /// How a run claims, retries and stops.
    pub policy: RunPolicy,
    /// The kill switch: whether runs do anything at all.
    pub enabled: bool,
    /// When the function starts extra relays. With `None`, it never does.
    pub fan_out: Option<FanOut>,
}

/// Settings of the purge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Purge {
    /// How long a dispatched message is kept.
    pub retention: Duration,
    /// Most messages of one statement.
    pub batch_size: u32,
    /// Where messages are archived before they are deleted; `None` only deletes them.
    pub archive: Option<S3Location>,
}

impl Settings {
    /// Reads the process's environment.
    pub fn from_env(program: Program) -> Result<Self, SettingsError> {
        Self::from_vars(program, std::env::vars_os())
    }

    /// Reads these variables; of two with the same name, the later one counts.
    pub fn from_vars<N, V>(
        program: Program,
        vars: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, SettingsError>
    where
        N: Into<OsString>,
        V: Into<OsString>,
    {
        let current = outbox_runtime::Settings::from_vars(program, vars)?;
        Ok(Self {
            database: current.database,
            schema: current.schema,
            relay: Relay {
                destinations: current.relay.destinations,
                policy: current.relay.policy,
                enabled: current.relay.enabled,
                fan_out: current.relay.fan_out,
            },
            purge: Purge {
                retention: current.purge.retention,
                batch_size: current.purge.batch_size,
                archive: current.purge.archive,
            },
            logs: current.logs,
            metrics_namespace: current.metrics_namespace,
        })
    }
}
