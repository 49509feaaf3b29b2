//! The admin function: answers an operator's questions and carries out his decisions inside the network.
//!
//! The event is one of the commands of `outbox_admin`, the same verbs and names as on the command line:
//! `{"command": "status"}`. Whoever may invoke the function may do all of them.

mod migrate;

use std::time::{Duration, Instant};

use lambda_runtime::{Context, Diagnostic, LambdaEvent, service_fn};
use outbox_admin::via::{Envelope, Refusal, TIME_LIMIT};
use outbox_admin::{
    Doctor, Error, FullCommand, FullReply, FullRequest, Reply, TimeLimits, how_to_grant, so_far,
};
use outbox_lambda::settings::{Migration, wake_queue};
use outbox_lambda::{Database, Invocation, Metrics, Program, Settings, describe, logs};
use outbox_store::{Schema, Store};
use outbox_wake::WakeQueue;
use serde::Serialize;

/// Time left for the reply when a wake is given up.
const REPLY_MARGIN: Duration = Duration::from_millis(200);

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let settings = Settings::from_env(Program::Admin)?;
    logs::init(&settings.logs, logs::Stream::Stdout);
    let pool = outbox_lambda::pool(&settings.database)?;
    let schema = Schema::new(&settings.schema)?;
    let store = Store::new(pool, schema.clone());
    let queue = match wake_queue() {
        Some(url) => Some(WakeQueue::new(&outbox_lambda::aws_config().await, url)),
        None => None,
    };

    let metrics = Metrics::new(&settings, Program::Admin);
    let migration = Migration::from_env(&settings.database);
    let function = Function { settings, migration, schema, store, queue, metrics };
    let handler = service_fn(|event| function.invoke(event));
    lambda_runtime::run(handler).await.map_err(anyhow::Error::from_boxed)
}

/// What invocations share.
struct Function {
    settings: Settings,
    migration: Option<Migration>,
    schema: Schema,
    store: Store,
    queue: Option<WakeQueue>,
    metrics: Metrics,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Answer {
    Command(FullReply),
    Migrate(migrate::Report),
    Lookup(serde_json::Value),
    Via(Envelope),
}

impl Function {
    async fn invoke(&self, event: LambdaEvent<FullRequest>) -> Result<Answer, Diagnostic> {
        let _invocation = Invocation::begin(&event.context.request_id);
        let is_via = event.payload.is_via;
        let answer = self.answer(event).await;
        if is_via {
            return Ok(Answer::Via(Envelope::new(answer)));
        }
        answer.map_err(|error| Diagnostic { error_type: error.code, error_message: error.message })
    }

    async fn answer(&self, event: LambdaEvent<FullRequest>) -> Result<Answer, Refusal> {
        let run = self.metrics.start();
        let FullRequest { command, operator, migrate, lookup, is_via, .. } = event.payload;
        let actor = actor(&event.context, operator.as_deref());
        let mut deadline = outbox_lambda::deadline(event.context.deadline);
        if is_via && migrate.is_none() {
            deadline = deadline.min(Instant::now() + TIME_LIMIT);
        }
        let limits = TimeLimits::before(deadline, self.settings.relay.policy.deadline_margin);
        let answer = if let Some(migrate) = migrate {
            Answer::Migrate(self.migrate(migrate, &actor, limits).await?)
        } else if let Some(lookup) = lookup {
            let reply = lookup.execute(&self.store).await;
            Answer::Lookup(reply.map_err(|error| self.failure_with_hint(&error))?)
        } else {
            let reply = self.execute(command, &actor, limits, deadline).await;
            Answer::Command(reply.map_err(|error| self.failure_with_hint(&error))?)
        };
        run.answered();
        Ok(answer)
    }

    async fn execute(
        &self,
        command: Result<FullCommand, Error>,
        actor: &str,
        limits: TimeLimits,
        deadline: Instant,
    ) -> Result<FullReply, Error> {
        let mut answered = command?.execute(&self.store, actor, limits).await;
        let Some(queue) = &self.queue else { return answered };
        if answered.as_ref().map_or_else(Error::needs_wake, |full| full.reply.needs_wake()) {
            Box::pin(wake_relay(queue, &self.metrics, deadline)).await;
        }
        if let Ok(FullReply { reply: Reply::Diagnosis(diagnosis), .. }) = &mut answered {
            let mut findings = std::mem::take(&mut diagnosis.findings);
            findings.push(Box::pin(Doctor::examine_wake_queue(queue)).await);
            *diagnosis = findings.into();
        }
        answered
    }

    /// Points to `migrate` if the login or the schema may be missing.
    fn failure_with_hint(&self, error: &Error) -> Refusal {
        let mut failure = failure(&self.settings.database, error);
        if self.migration.is_some()
            && matches!(&*failure.code, "database_sign_in" | "schema_version")
        {
            failure.message += r#". After a deploy, first invoke {"command": "migrate"}"#;
        }
        failure
    }
}

/// A failed wake does not fail the command, because the change is committed.
async fn wake_relay(queue: &WakeQueue, metrics: &Metrics, deadline: Instant) {
    let time = deadline.saturating_duration_since(Instant::now() + REPLY_MARGIN);
    let sent = tokio::time::timeout(time, queue.send("wake", Duration::ZERO)).await;
    if let Err(error) = sent.unwrap_or_else(|late| Err(late.into())) {
        tracing::warn!(error.r#type = error.code(), "could not send to the wake queue");
        metrics.wake_failed();
    }
}

/// What the invoker is told, and the log.
fn failure(database: &Database, error: &Error) -> Refusal {
    match error {
        Error::Usage(problem) => {
            tracing::warn!(error = problem, "command refused");
            Refusal::new(error.code(), problem.clone())
        }
        Error::Store(error) => {
            let hint = how_to_grant(error, "outbox_admin").map(|hint| format!("; {hint}"));
            store_failure(database, error, hint.as_deref().unwrap_or_default())
        }
        Error::TooMuch(_) => {
            let error_message = error.to_string();
            tracing::warn!(error = error_message, "command timed out");
            Refusal::new(error.code(), error_message)
        }
        Error::Interrupted { action, interrupted } => {
            let so_far = format!("; {}", so_far(*action, interrupted));
            store_failure(database, &interrupted.source, &so_far)
        }
    }
}

fn store_failure(database: &Database, error: &outbox_store::Error, so_far: &str) -> Refusal {
    let cause = describe(database, error);
    let mut failure = failed(cause.code(), format!("{cause}{so_far}"));
    failure.is_transient = cause.is_transient();
    failure
}

fn failed(code: &str, error_message: String) -> Refusal {
    tracing::error!(error.r#type = code, error = error_message, "command failed");
    Refusal::new(code, error_message)
}

/// Who asks, for the audit: the operator as the command says, the invoker where Lambda tells, and the request, which
/// `CloudTrail` knows.
fn actor(context: &Context, operator: Option<&str>) -> String {
    let request = &context.request_id;
    let operator = operator.map(|name| format!("{name} by ")).unwrap_or_default();
    match &context.identity {
        Some(invoker) => {
            let invoker = &invoker.identity_id;
            format!("{operator}admin function for {invoker}, request {request}")
        }
        None => format!("{operator}admin function, request {request}"),
    }
}
