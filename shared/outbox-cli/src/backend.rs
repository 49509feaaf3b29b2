//! Where a request runs: in the database, or in the admin function. The verbs and the console get
//! the same reply from both.
//!
//! The methods that every verb calls return a [`LocalBoxFuture`]. A release build copies an
//! `async fn`, and all that it awaits, into each codegen unit that polls or drops it. A boxed one
//! is compiled once.

pub(crate) mod erase;
mod errors;
mod function;
mod give_up;
mod replay;

pub(crate) use function::AdminFunction;
use futures_util::future::LocalBoxFuture;
use indicatif::ProgressBar;
use outbox_ops::{Effect, Failure, MessageSelection, Progress, Reply, Request, VerbError};
use outbox_runtime::settings::SourceRole;
use outbox_store::{Store, TimeLimits};
use serde::de::DeserializeOwned;

use crate::args::Who;
use crate::context::{Context, actor};
use crate::signals::{check_interruption, interruption};
use crate::source::chosen;
use crate::wake::{wake_or_check_timer, warn_once};

pub(crate) enum Backend {
    Database { context: Box<Context>, store: Box<Store> },
    Function(Box<AdminFunction>),
}

impl Backend {
    /// Reads the settings, or signs in to AWS. Only the catalogue is contacted yet, if a source is
    /// chosen.
    pub(crate) fn open(via: Option<&str>) -> LocalBoxFuture<'_, Result<Self, Failure>> {
        Box::pin(async move {
            match via {
                Some(name) => Ok(AdminFunction::open(name).await?.on_source(chosen())),
                None => Self::of(Context::open(SourceRole::Admin).await?),
            }
        })
    }

    /// On connections of its own.
    pub(crate) fn of(context: Context) -> Result<Self, Failure> {
        Ok(Self::Database { store: Box::new(context.store()?), context: Box::new(context) })
    }

    /// The source that it works on, if there are many outboxes.
    pub(crate) fn source(&self) -> Option<&str> {
        match self {
            Self::Database { context, .. } => context.source_name(),
            Self::Function(function) => function.source.as_deref(),
        }
    }

    /// `host:port/database`, or the function's name and where it is. It holds no secret.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Database { context, .. } => context.settings.database.address(),
            Self::Function(function) => function.label(),
        }
    }

    /// Why every change would be refused, if that is known. A database that doesn't answer gives no
    /// reason.
    pub(crate) async fn why_read_only(&self) -> Option<&'static str> {
        match self {
            Self::Database { store, .. } => (!store.may_operate().await.ok()?).then_some(
                "this database login only reads: a change needs the role outbox_admin, on the \
                 primary, with default_transaction_read_only off",
            ),
            Self::Function(function) => function.is_read_only().then_some(
                "the alias read-only only reads: a change needs lambda:InvokeFunction on the \
                 admin function itself, and its name in --via",
            ),
        }
    }

    /// Runs a request that writes no audit row, and reads the reply as its type `T`.
    pub(crate) async fn send<T: DeserializeOwned>(&self, request: Request) -> Result<T, Failure> {
        self.send_as(request, &Who { operator: None }, &ProgressBar::hidden()).await
    }

    /// How many messages must match if every selected id is right.
    pub(crate) async fn count_ids(&self, selection: &MessageSelection) -> Result<u64, Failure> {
        match selection.ids() {
            ids @ ([] | [_]) => Ok(ids.len() as u64),
            ids => self.send(Request::CountIds { ids: ids.to_vec() }).await,
        }
    }

    /// Runs any request in an operator's name, and reads the reply as its type `T`.
    pub(crate) async fn send_as<T: DeserializeOwned>(
        &self,
        request: Request,
        who: &Who,
        bar: &ProgressBar,
    ) -> Result<T, Failure> {
        let effect = request.effect();
        let (reply, _) = self.run(request, who, bar).await?;
        reply.read().map_err(|_| self.unreadable_reply(effect))
    }

    /// Runs a request to its end, and wakes the relay. A redrive or a discard moves the bar after
    /// each step. Also returns the warning about the wake, if there is one.
    pub(crate) fn run<'a>(
        &'a self,
        request: Request,
        who: &'a Who,
        bar: &'a ProgressBar,
    ) -> LocalBoxFuture<'a, Result<(Reply, Option<String>), Failure>> {
        Box::pin(self.run_steps(request, who, bar))
    }

    async fn run_steps(
        &self,
        mut request: Request,
        who: &Who,
        bar: &ProgressBar,
    ) -> Result<(Reply, Option<String>), Failure> {
        let actor = actor(who);
        if let Some(reply) = Box::pin(self.with_own_steps(&request, &actor)).await? {
            return Ok((reply, None));
        }

        // A redrive or a discard runs in steps, so that no invocation of the admin function times
        // out, and Ctrl-C can report what was done. Any other request has no action, and one step.
        let mut progress = Progress::default();
        let mut needs_wake = false;
        let ended = loop {
            let action = request.step_from(&progress);
            if let (Some(action), Err(failure)) = (action, check_interruption()) {
                break Err(failure.and(&action.so_far(progress.operation, progress.n_messages)));
            }
            let (answered, step_needs_wake) = self.answer_despite_signal(&request, &actor).await;
            needs_wake |= step_needs_wake;
            let Some(action) = action else { break answered };
            match answered.as_ref().map(Reply::progress) {
                Ok(Ok(Some(next))) => progress = next,
                Ok(Ok(None)) => break answered,
                Ok(Err(_)) => break Err(self.unreadable_reply(request.effect())),
                Err(failure) => break Err(action.failed_after(&progress, failure.clone())),
            }
            bar.set_position(progress.n_messages);
        };
        bar.finish_and_clear();

        // The wake comes before the error is returned, because finished steps stay committed.
        let warning = match self {
            Self::Database { store, .. } if needs_wake => {
                wake_or_check_timer(store, self.source()).await
            }
            _ => None,
        };
        warn_once(warning.as_deref());
        Ok((ended?, warning))
    }

    /// Runs a replay, an erasure or a give-up to its end, without showing progress. Returns `None`
    /// for any other request.
    async fn with_own_steps(
        &self,
        request: &Request,
        actor: &str,
    ) -> Result<Option<Reply>, Failure> {
        Ok(Some(match request {
            Request::Replay(replay) if replay.dry_run => {
                Reply::new(&Box::pin(self.preview_replay(replay, actor, &|_| {})).await?)
            }
            Request::Replay(replay) => {
                let started = Box::pin(self.start_replay(replay, actor)).await?;
                let (id, note) = (started.id, started.table_left_out());
                let mut ended =
                    Box::pin(self.finish_replay(id, replay.rate, actor, &|_| {})).await?;
                ended.notes.extend(note);
                Reply::new(&ended)
            }
            Request::ContinueReplay(step) => {
                Reply::new(&self.finish_replay(step.id, step.rate, actor, &|_| {}).await?)
            }
            Request::Erase(erase) => Reply::new(&self.erase(erase, actor, &|_| {}).await?),
            Request::GiveUp(give_up) => Reply::new(&self.give_up(give_up, actor, &|_| {}).await?),
            _ => return Ok(None),
        }))
    }

    /// Sends one request as it is, and reads the reply as its type `T`. Also returns whether the
    /// caller has to wake the relay.
    pub(crate) async fn step<T: DeserializeOwned>(
        &self,
        request: Request,
        actor: &str,
    ) -> Result<(T, bool), Failure> {
        let (answered, needs_wake) = self.answer(&request, actor).await;
        let read = answered?.read().map_err(|_| self.unreadable_reply(request.effect()))?;
        Ok((read, needs_wake))
    }

    /// Awaits the answer even after a signal, so that the operator learns exactly what was done. A
    /// direct step then ends after its batch, and the admin function's within seconds.
    async fn answer_despite_signal(
        &self,
        request: &Request,
        actor: &str,
    ) -> (Result<Reply, Failure>, bool) {
        let mut answer = self.answer(request, actor);
        tokio::select! {
            answered = &mut answer => return answered,
            () = interruption() => {}
        }
        if let Self::Database { store, .. } = self {
            store.interrupt();
        }
        answer.await
    }

    /// Also returns whether the caller has to wake the relay, which a failure may need too.
    fn answer<'a>(
        &'a self,
        request: &'a Request,
        actor: &'a str,
    ) -> LocalBoxFuture<'a, (Result<Reply, Failure>, bool)> {
        match self {
            Self::Database { context, store } => Box::pin(async move {
                let run = request.run(store, actor, TimeLimits::default()).await;
                let needs_wake =
                    run.as_ref().map_or_else(VerbError::needs_wake, |reply| reply.needs_wake);
                (run.map_err(|error| context.failure(error)), needs_wake)
            }),
            // The function wakes the relay itself.
            Self::Function(function) => {
                Box::pin(async move { (function.send(request, actor).await, false) })
            }
        }
    }

    /// The parser's error is left out, because it may quote a payload.
    fn unreadable_reply(&self, effect: Effect) -> Failure {
        match self {
            Self::Database { .. } => unreachable!("a verb knows the type of its reply"),
            Self::Function(function) => function.unreadable_reply(effect),
        }
    }
}
