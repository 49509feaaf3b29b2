//! What every verb needs: the settings, the logs, the store, and what an error means to the user.

use std::env;
use std::io::{self, IsTerminal};
use std::process;
use std::sync::Arc;

use outbox_ops::{Failure, VerbError};
use outbox_runtime::settings::{LogFormat, SourceEntry, SourceRole, Sources, run_interval};
use outbox_runtime::{Program, Settings, logs};
use outbox_sources::{Catalogue, Outbox};
use outbox_store::{ListedSource, Schema, Store};
use tracing::level_filters::LevelFilter;

use crate::args::Who;
use crate::source::chosen;

#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) settings: Settings,
    pub(crate) schema: Schema,
    /// The role that has the rights for the verb; `None` if only the schema's owner has them.
    pub(crate) role: Option<&'static str>,
    /// Set if the settings are those of one source among many.
    pub(crate) source: Option<SourceEntry>,
    /// Set with `source`. It lets a store refuse another source's outbox.
    pub(crate) listed: Option<Arc<dyn ListedSource>>,
}

impl Context {
    /// Reads the settings and starts the logs, which go to standard error: at this level and, on a
    /// terminal, as text, unless the settings say otherwise. If only errors are logged, a terminal
    /// shows them as short sentences.
    pub(crate) fn new(program: Program, level: LevelFilter) -> Result<Self, Failure> {
        let settings = Settings::from_env(program)?;
        let is_set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
        let mut logs = settings.logs;
        if !is_set("OUTBOX_LOG_LEVEL") {
            logs.level = level;
        }
        let is_watched = !is_set("OUTBOX_LOG_FORMAT") && io::stderr().is_terminal();
        if is_watched {
            logs.format = LogFormat::Text;
        }
        if is_watched && level == LevelFilter::ERROR && !is_set("OUTBOX_LOG_LEVEL") {
            logs::init_for_a_person();
        } else {
            logs::init(&logs, logs::Stream::Stderr);
        }
        let schema = Schema::new(&settings.schema);
        let schema = schema.map_err(|error| Failure::usage(error.to_string()))?;
        let role = if program == Program::Relay { "outbox_relay" } else { "outbox_admin" };
        Ok(Self { settings, schema, role: Some(role), source: None, listed: None })
    }

    /// For a verb whose answer says everything, so that only errors are logged.
    pub(crate) fn quiet(program: Program) -> Result<Self, Failure> {
        Self::new(program, LevelFilter::ERROR)
    }

    /// For an operator's verb on one outbox. See [`Context::on_one_outbox`].
    pub(crate) async fn open(login: SourceRole) -> Result<Self, Failure> {
        Self::quiet(Program::CommandLine)?.on_one_outbox(login).await
    }

    /// Turns to the chosen source, or stays with the only outbox. It fails if there are sources and
    /// none is chosen, so that no verb works on the catalogue's database by mistake.
    pub(crate) async fn on_one_outbox(self, login: SourceRole) -> Result<Self, Failure> {
        match (self.catalogue(login), chosen()) {
            (None, None) => Ok(self),
            (None, Some(_)) => Err(Failure::no_sources()),
            (Some(_), None) => Err(Failure::source_needed()),
            (Some(catalogue), Some(name)) => {
                let outbox = Box::pin(catalogue.find(name)).await?;
                self.on_source(&outbox, login)
            }
        }
    }

    /// The same for one source, with its database, schema, targets and archive.
    pub(crate) fn on_source(&self, outbox: &Outbox, login: SourceRole) -> Result<Self, Failure> {
        Ok(Self {
            settings: outbox.source.settings(&self.settings, login).map_err(Failure::usage)?,
            schema: outbox.schema.clone(),
            role: self.role,
            source: Some(outbox.source.clone()),
            listed: outbox.listed.clone(),
        })
    }

    pub(crate) fn source_name(&self) -> Option<&str> {
        self.source.as_ref().map(SourceEntry::name)
    }

    /// The store; nothing is connected yet.
    pub(crate) fn store(&self) -> Result<Store, Failure> {
        let store = outbox_runtime::store(&self.settings.database, self.schema.clone())?;
        Ok(store
            .with_doorbell_setting(self.settings.relay.has_doorbell)
            .for_source(self.listed.clone())
            .with_run_interval(run_interval()))
    }

    /// The same for a relay, which keeps its connections until it has new ones.
    pub(crate) fn relay_store(&self) -> Result<Store, Failure> {
        let store = outbox_runtime::relay_store(&self.settings.database, self.schema.clone())?;
        Ok(store.for_source(self.listed.clone()).with_run_interval(run_interval()))
    }

    /// The sources, if there are many outboxes and this is not one of them. Nothing is connected
    /// yet.
    pub(crate) fn catalogue(&self, role: SourceRole) -> Option<Catalogue> {
        let sources = Sources::from_env().filter(|_| self.source.is_none())?;
        Some(Catalogue::of_sources(
            sources,
            self.settings.database.clone(),
            &self.settings.schema,
            role,
        ))
    }

    /// What a failed command means to the user.
    pub(crate) fn failure(&self, error: impl Into<VerbError>) -> Failure {
        error.into().explain(&self.settings.database, self.role, &self.schema)
    }

    /// What a failed statement means to the user.
    pub(crate) fn store_failure(&self, error: &outbox_store::Error) -> Failure {
        self.settings.database.failure(error, self.role, &self.schema)
    }
}

/// The name of this machine, or of the container.
fn host_name() -> String {
    let name = env::var("HOSTNAME").or_else(|_| whoami::hostname()).unwrap_or_default();
    if name.trim().is_empty() { "localhost".to_owned() } else { name.trim().to_owned() }
}

/// The name on claimed rows and runs. It keeps the end of a long name, because that identifies a
/// pod.
pub(crate) fn process_name() -> String {
    let host = host_name();
    let from = host.ceil_char_boundary(host.len().saturating_sub(28));
    format!("{}/{}", &host[from..], process::id())
}

/// Who asks, for the audit: `ada@host`, `ada as root@host`, or `ada on host` if the user has no
/// name.
pub(crate) fn actor(who: &Who) -> String {
    let user = env::var("USER").or_else(|_| env::var("LOGNAME")).ok();
    let host = host_name();
    match (&who.operator, user) {
        (Some(operator), Some(user)) => format!("{operator} as {user}@{host}"),
        (Some(operator), None) => format!("{operator} on {host}"),
        (None, user) => format!("{}@{host}", user.as_deref().unwrap_or("somebody")),
    }
}
