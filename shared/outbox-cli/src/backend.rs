//! Where a request runs: in the database, or in the admin function. The verbs and the console get the same reply from both.

mod errors;
mod function;

use indicatif::ProgressBar;
use outbox_ops::{Failure, Fault, Reply, Request};
use outbox_runtime::Program;
use outbox_store::{Progress, Store, TimeLimits};
use serde::de::DeserializeOwned;

use crate::args::Who;
use crate::context::{Context, actor};
use crate::wake::{wake_or_check_timer, warn};
use function::AdminFunction;

pub(crate) enum Backend {
    Database { context: Box<Context>, store: Box<Store> },
    Function(Box<AdminFunction>),
}

impl Backend {
    /// Reads the settings, or signs in to AWS. Neither the database nor the function is contacted yet.
    pub(crate) async fn open(via: Option<&str>) -> Result<Self, Failure> {
        if let Some(name) = via {
            return Ok(Self::Function(Box::new(AdminFunction::open(name).await?)));
        }
        let context = Context::quiet(Program::CommandLine)?;
        Ok(Self::Database { store: Box::new(context.store()?), context: Box::new(context) })
    }

    /// `host:port/database`, or the function's name and where it is. It holds no secret.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Database { context, .. } => context.settings.database.address(),
            Self::Function(function) => function.label(),
        }
    }

    /// Runs a request that has no steps and needs no operator's name. `T` is the type of its reply.
    pub(crate) async fn ask<T: DeserializeOwned>(&self, request: Request) -> Result<T, Failure> {
        self.execute(request, &Who { operator: None }, &ProgressBar::hidden()).await
    }

    /// Like [`Backend::run`], but reads the reply as its type `T`.
    pub(crate) async fn execute<T: DeserializeOwned>(
        &self,
        request: Request,
        who: &Who,
        bar: &ProgressBar,
    ) -> Result<T, Failure> {
        let effect = request.effect();
        let (reply, _) = self.run(request, who, bar).await?;
        match self {
            Self::Database { .. } => Ok(reply.read().expect("a verb knows the type of its reply")),
            // The parser's error is left out, because it may quote a payload.
            Self::Function(function) => reply.read().map_err(|_| function.unreadable_reply(effect)),
        }
    }

    /// Runs a request to its end, and wakes the relay. A redrive or a discard moves the bar after each step. Also returns the
    /// warning about the wake, if it printed one.
    pub(crate) async fn run(
        &self,
        mut request: Request,
        who: &Who,
        bar: &ProgressBar,
    ) -> Result<(Reply, Option<String>), Failure> {
        let actor = actor(who);
        let mut progress = Progress::default();
        let mut needs_wake = false;
        let ended = loop {
            let action = request.step_from(&progress);
            let answered = match self {
                Self::Database { context, store } => {
                    let run = Box::pin(request.run(store, &actor, TimeLimits::default())).await;
                    needs_wake |= run.as_ref().map_or_else(Fault::needs_wake, |it| it.needs_wake);
                    run.map_err(|fault| context.failure(fault))
                }
                // The function wakes the relay itself.
                Self::Function(function) => Box::pin(function.send(&request, &actor)).await,
            };
            let Some(action) = action else { break answered };
            match answered.as_ref().map(Reply::progress) {
                Ok(Some(next)) => progress = next,
                _ => break answered.map_err(|failure| failure.after_steps(action, &progress)),
            }
            bar.set_position(progress.n_messages);
        };
        bar.finish_and_clear();
        let warning = match self {
            Self::Database { store, .. } if needs_wake => wake_or_check_timer(store).await,
            _ => None,
        };
        warn(warning.as_deref());
        Ok((ended?, warning))
    }
}
