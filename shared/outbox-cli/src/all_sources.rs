//! All sources at once, directly or through the admin function.
//!
//! ```text
//! visits.rs     has the scheduler visit each source once
//! summary.rs    what a command for all sources prints
//! steering.rs   what the commands with --all-sources share
//! ```

pub(crate) mod steering;
pub(crate) mod summary;
mod visits;

use outbox_ops::{Failure, Finding, Request, SourceNames, catalogue};
use outbox_runtime::Program;
use outbox_runtime::settings::{SourceRole, run_interval};
use outbox_sources::Catalogue;

use crate::backend::{AdminFunction, Backend};
use crate::context::Context;
pub(crate) use visits::{SourceResults, visit_with_bar};

pub(crate) enum AllSources {
    Direct(Box<Direct>),
    Function(Box<AdminFunction>),
}

pub(crate) struct Direct {
    /// The settings before a source changes them.
    pub(crate) base: Context,
    pub(crate) catalogue: Catalogue,
}

impl AllSources {
    /// Nothing is contacted yet.
    pub(crate) async fn open(via: Option<&str>, login: SourceRole) -> Result<Self, Failure> {
        match via {
            Some(name) => Ok(Self::Function(Box::new(AdminFunction::open(name).await?))),
            None => Self::direct(Context::quiet(Program::CommandLine)?, login),
        }
    }

    pub(crate) fn direct(base: Context, login: SourceRole) -> Result<Self, Failure> {
        let catalogue = base.catalogue(login).ok_or_else(Failure::no_sources)?;
        Ok(Self::Direct(Box::new(Direct { base, catalogue })))
    }

    /// Reads the list of sources now.
    pub(crate) async fn list(&self, for_migrate: bool) -> Result<SourceNames, Failure> {
        match self {
            Self::Direct(direct) => Box::pin(catalogue::names(&direct.catalogue)).await,
            Self::Function(function) => {
                let request = Request::Sources { for_migrate, for_doctor: false };
                Box::pin(function.on_source(None).send(request)).await
            }
        }
    }

    /// The doctor's notes about the latest list.
    pub(crate) async fn notes(&self) -> Vec<Finding> {
        match self {
            Self::Direct(direct) => {
                Vec::from_iter(Box::pin(catalogue::unlisted_outbox(&direct.catalogue)).await)
            }
            Self::Function(function) => {
                let request = Request::Sources { for_migrate: false, for_doctor: true };
                // These are only notes, so a failure must not hide the sources' findings.
                let reply = Box::pin(function.on_source(None).send::<SourceNames>(request)).await;
                reply.map_or_default(|names| names.notes)
            }
        }
    }

    /// Runs `work` on a source of the latest list. Directly, that waits for one of its server's
    /// slots.
    pub(crate) async fn with<T>(
        &self,
        name: &str,
        work: impl AsyncFnOnce(&Backend) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.connected(name, work, false).await
    }

    /// Runs `work` on every source, with a progress bar on a terminal.
    pub(crate) async fn each<T>(
        &self,
        work: impl AsyncFn(&Backend) -> Result<T, Failure>,
    ) -> Result<SourceResults<T>, Failure> {
        let names = self.list(false).await?;
        let bar = visits::Bar::new(&names);
        self.each_of(&names, work, |name, result| bar.add(name, result)).await;
        Ok(bar.finish())
    }

    /// Runs `work` on every source of the latest list, and passes each result to `done`.
    pub(crate) async fn each_of<T>(
        &self,
        names: &SourceNames,
        work: impl AsyncFn(&Backend) -> Result<T, Failure>,
        done: impl Fn(&str, Result<T, Failure>),
    ) {
        let catalogue = match self {
            Self::Direct(direct) => Some(&direct.catalogue),
            Self::Function(_) => None,
        };
        let work = async |name: &str| self.connected(name, &work, true).await;
        visits::visit_all(names, catalogue, work, done).await;
    }

    async fn connected<T>(
        &self,
        name: &str,
        work: impl AsyncFnOnce(&Backend) -> Result<T, Failure>,
        is_scheduled: bool,
    ) -> Result<T, Failure> {
        let direct = match self {
            Self::Direct(direct) => direct,
            Self::Function(function) => return work(&function.on_source(Some(name))).await,
        };
        let outbox = direct.catalogue.last().find(name)?;
        let context = Box::new(direct.context(name)?);
        let slot = direct.catalogue.connections.enter(&outbox).await?;
        let store = Box::new(slot.store.clone().with_run_interval(run_interval()));
        let ended = work(&Backend::Database { context, store }).await;
        if is_scheduled {
            slot.leave(ended.as_ref().err()).await;
        } else {
            slot.close().await;
        }
        ended
    }
}

impl Direct {
    /// The settings of a source of the latest list.
    pub(crate) fn context(&self, name: &str) -> Result<Context, Failure> {
        self.base.on_source(&*self.catalogue.last().find(name)?, self.catalogue.role)
    }
}
