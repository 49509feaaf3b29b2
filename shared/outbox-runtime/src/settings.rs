//! The settings of every program, read once from the environment.
//!
//! All problems are reported together, one line each, so that one deploy can fix them all. An empty
//! variable counts as unset, because templates have no other way to leave one out. A misspelt
//! `OUTBOX_…` variable is refused, because the default would otherwise apply unnoticed.

mod auth;
pub(crate) mod aws;
mod database;
mod database_url;
mod migration;
mod parameters;
mod reader;
mod relay;
mod security;
mod service;
mod setting;
mod source;
mod sources;
mod stack;
mod table;
mod value;
mod via;
mod wake;

use std::ffi::OsString;
use std::time::Duration;

use outbox::S3Location;
use tracing::level_filters::LevelFilter;

pub use database::Database;
pub use migration::Migration;
pub use reader::SettingsError;
pub use relay::{FanOut, RelaySettings, read_text};
pub use service::ServiceSettings;
pub use setting::{Allowed, Setting, WhenUnset};
pub use source::{SourceEntry, SourceRole};
pub use sources::{SourceList, Sources, chosen_source};
pub(crate) use stack::{function_timeout, has_lean_metrics, stack_created_at};
pub use table::SECTIONS;
pub use via::{database_setting, via};
pub use wake::{probe_queue, run_interval, wake_queue};

pub(crate) use auth::Auth;
pub(crate) use parameters::{Parameters, Password, Server};
use reader::Reader;
pub(crate) use security::Security;
pub(crate) use sources::CONNECTIONS;
pub(crate) use value::{may_hold_secret, unwrapped, without_line_end};

/// All settings there are, in the order of `.env.example`: for documents and the tests that check
/// them.
pub fn all() -> &'static [&'static Setting] {
    &table::ALL
}

/// A program's settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The database, and how to sign in.
    pub database: Database,
    /// The schema of the outbox tables and functions.
    pub schema: String,
    /// Settings of the relay.
    pub relay: RelaySettings,
    /// Settings of the purge.
    pub purge: PurgeSettings,
    /// What is logged, and how.
    pub logs: Logs,
    /// The namespace of a function's metrics; none if they are switched off.
    pub metrics_namespace: Option<String>,
}

/// The program that starts; it decides what must be given, and what the server sees as the
/// session's `application_name`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// Publishes messages, in a function or from the command line; needs destinations.
    Relay,
    /// Deletes dispatched messages past their retention.
    Purge,
    /// Answers an operator inside the network.
    Admin,
    /// Takes messages from a queue, once each.
    Consumer,
    /// The operator's command line.
    CommandLine,
}

impl Program {
    /// The program's name, in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Relay => "relay",
            Self::Purge => "purge",
            Self::Admin => "admin",
            Self::Consumer => "consumer",
            Self::CommandLine => "cli",
        }
    }
}

/// Settings of the purge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PurgeSettings {
    /// How long a dispatched message is kept. With `None`, the outbox's earlier purges decide.
    pub retention: Option<Duration>,
    /// Most messages of one statement.
    pub batch_size: u32,
    /// Where messages are archived before they are deleted; `None` only deletes them.
    pub archive: Option<S3Location>,
    /// Whether `archive` is set to a place or to `off`.
    pub is_archive_given: bool,
    /// Where this program's own destinations store large bodies. No archive may be there.
    pub large_bodies: Vec<S3Location>,
}

/// What is logged, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Logs {
    /// Least severity that the relay's own code logs.
    pub level: LevelFilter,
    /// Form of a line.
    pub format: LogFormat,
}

/// Form of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One JSON object a line, for log stores.
    Json,
    /// Plain text, for people.
    Text,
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
        let mut reader = Reader::new(vars);
        let database = Database::read(&mut reader, program);
        let schema = schema(&mut reader);
        let relay = RelaySettings::read(&mut reader, program);
        let settings = Self {
            database,
            schema,
            purge: purge(&mut reader, &relay),
            relay,
            logs: logs(&mut reader),
            metrics_namespace: metrics_namespace(&mut reader),
        };

        stack::check(&mut reader);
        wake::check(&mut reader);
        migration::check(&mut reader);
        Sources::read(&mut reader);

        let calls_aws = program == Program::Relay
            || (program == Program::Purge && settings.purge.archive.is_some())
            || !matches!(settings.database.auth, Auth::Password);
        if calls_aws {
            reader.check_aws();
        }

        reader.finish()?;
        Ok(settings)
    }
}

/// The store quotes the name, so no character needs escaping.
fn schema(reader: &mut Reader) -> String {
    let schema = reader.text_or_default(&table::SCHEMA).to_owned();
    if schema.len() > value::MAX_NAME_BYTES {
        reader.refuse(&table::SCHEMA, "is too long for a Postgres name");
    }
    schema
}

fn purge(reader: &mut Reader, relay: &RelaySettings) -> PurgeSettings {
    let claim_checks = relay.destinations.iter().filter_map(|it| it.claim_check.as_ref());
    let hours = reader.whole_if_given(&table::RETENTION);
    PurgeSettings {
        retention: hours.map(|hours| Duration::from_hours(hours.into())),
        batch_size: reader.whole(&table::PURGE_BATCH_SIZE),
        archive: archive(reader),
        is_archive_given: reader.text(&table::ARCHIVE).is_some(),
        large_bodies: claim_checks.map(|it| it.location.clone()).collect(),
    }
}

fn archive(reader: &mut Reader) -> Option<S3Location> {
    match S3Location::parse(reader.text(&table::ARCHIVE).filter(|text| *text != "off")?) {
        Ok(location) => return Some(location),
        Err(problem) if reader.shows(&table::ARCHIVE) => {
            reader.complain(&table::ARCHIVE, &problem);
        }
        Err(_) => reader.refuse(&table::ARCHIVE, "is not a valid S3 address"),
    }
    None
}

fn logs(reader: &mut Reader) -> Logs {
    Logs {
        level: match reader.word(&table::LOG_LEVEL) {
            "error" => LevelFilter::ERROR,
            "warn" => LevelFilter::WARN,
            "debug" => LevelFilter::DEBUG,
            "trace" => LevelFilter::TRACE,
            _ => LevelFilter::INFO,
        },
        format: match reader.word(&table::LOG_FORMAT) {
            "text" => LogFormat::Text,
            _ => LogFormat::Json,
        },
    }
}

/// Allows what `CloudWatch` does, except spaces, which are easy to miss.
fn metrics_namespace(reader: &mut Reader) -> Option<String> {
    let namespace = reader.text_or_default(&table::METRICS_NAMESPACE).to_owned();
    if namespace == "off" {
        return None;
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-_/#:".contains(c);
    let is_of_aws = namespace.starts_with("AWS/") || namespace.starts_with(':');
    if namespace.len() > 255 || is_of_aws || !namespace.chars().all(is_allowed) {
        reader.refuse(&table::METRICS_NAMESPACE, "is not a valid CloudWatch namespace");
    }
    Some(namespace)
}

#[cfg(test)]
mod tests;
