//! Where commands run: in the database, or in the admin function. The verbs and the console get the same replies from both.

mod errors;
mod function;

use indicatif::ProgressBar;
use outbox_admin::via::Lookup;
use outbox_admin::{
    Action, Command, Error, FullCommand, FullReply, Reach, Reply, TimeLimits, so_far,
};
use outbox_lambda::{Program, describe};
use outbox_store::{Interrupted, Progress, Store};
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use crate::args::Who;
use crate::context::{Context, actor};
use crate::exit::Failure;
use crate::wake::{wake_or_check_timer, warn};
pub(crate) use errors::Failed;
pub(crate) use function::{Effect, Function};

pub(crate) enum Backend {
    Database { context: Box<Context>, store: Box<Store> },
    Function(Box<Function>),
}

impl Backend {
    /// Reads the settings, or signs in to AWS. Neither the database nor the function is contacted yet.
    pub(crate) async fn open(via: Option<&str>) -> Result<Self, Failure> {
        if let Some(name) = via {
            return Ok(Self::Function(Box::new(Function::open(name).await?)));
        }
        let context = Context::quiet(Program::CommandLine)?;
        Ok(Self::Database { store: Box::new(context.store()?), context: Box::new(context) })
    }

    /// `host:port/database`, or the function's name and where it is. It holds no secret.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Database { context, .. } => {
                let name = context.settings.database.to_string();
                let login = name.find(" as ").or_else(|| name.find(" from the secret "));
                name[..login.unwrap_or(name.len())].to_owned()
            }
            Self::Function(function) => function.label(),
        }
    }

    /// Runs any JSON command except `migrate`. A warning about the wake is added to the reply's `note`.
    pub(crate) async fn call(&self, request: Value, who: &Who) -> Result<Box<RawValue>, Failure> {
        let reply = if Lookup::from_json(&request).map_err(|error| usage(&error))?.is_some() {
            to_raw_value(&self.look_up::<Value>(request).await?)
        } else {
            let command = FullCommand::from_json(request).map_err(|error| usage(&error))?;
            match self.run(command, who, &ProgressBar::hidden()).await? {
                (reply, None) => to_raw_value(&reply),
                (reply, Some(warning)) => to_raw_value(&with_note(json!(reply), warning)),
            }
        };
        Ok(reply.expect("a reply has string keys"))
    }

    /// Runs a command that changes nothing.
    pub(crate) async fn read(&self, command: Command) -> Result<Reply, Failure> {
        let command = FullCommand::new(command, Reach::default());
        Ok(self.execute(command, &Who { operator: None }, &ProgressBar::hidden()).await?.reply)
    }

    /// Runs a request that is a [`Lookup`].
    pub(crate) async fn look_up<T: DeserializeOwned>(&self, request: Value) -> Result<T, Failed> {
        let (context, store) = match self {
            Self::Database { context, store } => (context, store),
            Self::Function(function) => return function.request(request, Effect::Reads).await,
        };
        let lookup = Lookup::from_json(&request).map_err(|error| usage(&error))?;
        let reply = lookup.expect("callers pass only lookups").execute(store).await;
        let reply = reply.map_err(|error| {
            let database = &context.settings.database;
            let is_transient =
                matches!(&error, Error::Store(error) if describe(database, error).is_transient());
            Failed { failure: context.failure(error), is_transient }
        })?;
        Ok(serde_json::from_value(reply).expect("callers know their lookup's reply"))
    }

    /// Runs a command to its end and wakes the relay. A redrive or a discard moves the bar after each step.
    pub(crate) async fn execute(
        &self,
        command: FullCommand,
        who: &Who,
        bar: &ProgressBar,
    ) -> Result<FullReply, Failure> {
        Ok(self.run(command, who, bar).await?.0)
    }

    /// Also returns the warning about the wake, if it printed one.
    async fn run(
        &self,
        mut command: FullCommand,
        who: &Who,
        bar: &ProgressBar,
    ) -> Result<(FullReply, Option<String>), Failure> {
        let action = match &command.command {
            Command::Redrive(operation) if !operation.dry_run => Some(Action::Redrive),
            Command::Discard(operation) if !operation.dry_run => Some(Action::Discard),
            _ => None,
        };
        command.progress = action.map(|_| Progress::default());
        let mut needs_wake = false;
        let ended = loop {
            let answered = match self {
                Self::Database { context, store } => {
                    let answered =
                        Box::pin(command.execute(store, &actor(who), TimeLimits::default())).await;
                    needs_wake |= answered
                        .as_ref()
                        .map_or_else(Error::needs_wake, |full| full.reply.needs_wake());
                    answered.map_err(|error| context.failure(error))
                }
                // The function wakes the relay itself.
                Self::Function(function) => function.execute(&command, who).await,
            };
            let Ok(FullReply { progress: Some(progress), .. }) = answered else { break answered };
            bar.set_position(progress.n_messages);
            command.progress = Some(progress);
        };
        bar.finish_and_clear();
        let warning = match self {
            Self::Database { store, .. } if needs_wake => wake_or_check_timer(store).await,
            _ => None,
        };
        warn(warning.as_deref());
        ended.map(|reply| (reply, warning)).map_err(|failure| match (action, &command.progress) {
            (Some(action), Some(progress)) => with_earlier_steps(failure, action, progress),
            _ => failure,
        })
    }
}

/// Adds what the earlier steps did, unless the failed step has reported that already.
fn with_earlier_steps(failure: Failure, action: Action, progress: &Progress) -> Failure {
    let Progress { operation, n_messages, .. } = *progress;
    if n_messages == 0 || failure.message.contains(&operation.to_string()) {
        return failure;
    }
    let source = outbox_store::Error::OutOfTime;
    failure.and(&so_far(action, &Interrupted { operation, n_messages, source }))
}

fn with_note(mut reply: Value, warning: String) -> Value {
    reply["note"] = match reply["note"].as_str() {
        Some(note) => format!("{note}; {warning}").into(),
        None => warning.into(),
    };
    reply
}

fn usage(error: &Error) -> Failure {
    Failure::usage(error.to_string())
}
