//! The admin function: runs an operator's commands inside the network.
//!
//! The event is a [`Request`], with the same verbs and names as on the command line:
//! `{"command": "status"}`. Anyone who may invoke the function may run all of them. Through its
//! alias `read-only`, it runs only those that read. With many outboxes, the event also has a
//! `source`.

mod deploy;
mod log;
mod logins;
mod migrate;
mod owner;
mod settings;
mod sources;

use std::time::{Duration, Instant};

use lambda_runtime::{Context, Diagnostic, LambdaEvent, service_fn};
use outbox::Destinations;
use outbox_ops::via::{Envelope, READ_ONLY, TIME_LIMIT, check_alias};
use outbox_ops::{
    Diagnosis, Doctor, Event, Failure, Finding, ReceiverCheck, Reply, Request, Show, VerbError,
};
use outbox_runtime::advice::scope;
use outbox_runtime::settings::{Migration, wake_queue};
use outbox_runtime::{FunctionMetrics, Invocation, Program, Settings, logs};
use outbox_sources::{Connections, Outbox, wake};
use outbox_store::{Login, Schema, Store, TimeLimits};
use outbox_wake::WakeQueue;

use crate::migrate::MigrationJob;
use crate::sources::AdminSources;

/// Time left for the reply when a wake is given up.
const REPLY_MARGIN: Duration = Duration::from_millis(200);

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let (settings, destinations_error) = settings::read()?;
    let receivers = destinations_error.clone().map_or_default(ReceiverCheck::with_settings_error);
    logs::init(&settings.logs, logs::Stream::Stdout);
    let schema = Schema::new(&settings.schema)?;
    let store = outbox_runtime::store(&settings.database, schema.clone())?
        .with_doorbell_setting(settings.relay.has_doorbell);
    let queue = match wake_queue() {
        Some(url) => {
            let aws = outbox_runtime::with_fresh_connections(&outbox_runtime::aws_config().await);
            Some(WakeQueue::new(&aws, url))
        }
        None => None,
    };

    let metrics = FunctionMetrics::new(&settings, Program::Admin);
    let migration = Migration::from_env(&settings.database);
    let sources = AdminSources::from_env(&settings, migration.as_ref());
    let function = AdminHandler {
        settings,
        destinations_error,
        migration,
        sources,
        schema,
        store,
        queue,
        receivers,
        metrics,
    };
    let handler = service_fn(|event| function.invoke(event));
    lambda_runtime::run(handler).await.map_err(anyhow::Error::from_boxed)
}

/// What invocations share.
struct AdminHandler {
    settings: Settings,
    destinations_error: Option<String>,
    migration: Option<Migration>,
    sources: Option<AdminSources>,
    schema: Schema,
    store: Store,
    queue: Option<WakeQueue>,
    receivers: ReceiverCheck,
    metrics: FunctionMetrics,
}

/// One request, and what it is run with.
struct Call<'a> {
    request: &'a Request,
    source: Option<&'a str>,
    actor: &'a str,
    queue: Option<&'a WakeQueue>,
    deadline: Instant,
}

impl AdminHandler {
    async fn invoke(&self, event: LambdaEvent<Event>) -> Result<Reply, Diagnostic> {
        let _invocation = Invocation::begin(&event.context.request_id);
        let is_via = event.payload.is_via;
        let suggest_via = event.payload.suggest_via.clone();
        let answer = scope::through(suggest_via, self.answer(event)).await;
        if is_via {
            return Ok(Reply::new(&Envelope::new(answer)));
        }
        answer.map_err(|error| Diagnostic { error_type: error.code, error_message: error.message })
    }

    async fn answer(&self, event: LambdaEvent<Event>) -> Result<Reply, Failure> {
        let run = self.metrics.start();
        let Event { request, operator, source, is_via, is_deploy, schema_version, .. } =
            event.payload;
        let request = request.map_err(|error| self.failure(&error, None))?;

        // Lambda sets this to the ARN that IAM has authorized.
        let invoked = &event.context.invoked_function_arn;
        check_alias(invoked, &request).inspect_err(log::failed)?;

        let mut deadline = outbox_runtime::deadline(event.context.deadline);
        if is_via && !matches!(request, Request::Migrate(_)) {
            deadline = deadline.min(Instant::now() + TIME_LIMIT);
        }
        let call = Call {
            request: &request,
            source: source.as_deref(),
            actor: &actor(&event.context, operator.as_deref()),
            // A reader sends nothing to the wake queue, not even the doctor's test message.
            queue: self.queue.as_ref().filter(|_| !invoked.ends_with(READ_ONLY)),
            deadline,
        };

        if is_deploy {
            deploy::require_version(schema_version)?;
            deploy::require_destinations(self.destinations_error.as_deref())?;
        }

        let reply = match (&self.sources, call.source, &request) {
            (None, _, _) if is_deploy => Box::pin(deploy::single(self.job(&call))).await?,
            (Some(sources), _, _) if is_deploy => {
                Box::pin(deploy::all(self.job(&call), sources)).await?
            }
            (None, None, &Request::Migrate(command)) => {
                Reply::new(&self.job(&call).run(command.into()).await?)
            }
            (None, None, _) => {
                let answered = self.run(&call, &self.store).await;
                answered.map_err(|error| self.failure(&error, None))?
            }
            (None, Some(_), _) => return Err(Failure::no_sources()).inspect_err(log::failed),
            (Some(sources), _, &Request::Sources { for_migrate, for_doctor }) => {
                sources.list(for_migrate, for_doctor).await.inspect_err(log::failed)?
            }
            (Some(_), None, _) => {
                run.discard();
                return Err(sources::none_named(is_via));
            }
            (Some(sources), Some(name), _) => {
                let for_migrate = matches!(request, Request::Migrate(_));
                let outbox = sources.find(name, for_migrate).await.inspect_err(log::failed)?;
                let answered = self.run_on_source(&call, &sources.catalogue.connections, &outbox);
                Box::pin(logs::of_source(name, answered)).await?
            }
        };

        run.answered();
        Ok(reply)
    }

    async fn run_on_source(
        &self,
        call: &Call<'_>,
        connections: &Connections,
        outbox: &Outbox,
    ) -> Result<Reply, Failure> {
        if let &Request::Migrate(command) = call.request {
            return Ok(Reply::new(&self.job(call).run_on(outbox, command.into()).await?));
        }
        let slot = connections.enter(outbox).await.inspect_err(log::failed)?;
        let answered = self.run(call, &slot.store).await;
        slot.close().await;
        answered.map_err(|error| self.failure(&error, Some(outbox)))
    }

    /// Runs a request, and does its parts that need AWS.
    async fn run(&self, call: &Call<'_>, store: &Store) -> Result<Reply, VerbError> {
        let &Call { request, source, actor, queue, deadline } = call;
        let answered = match request {
            Request::Wire(show) => Box::pin(self.wire(show, source, store)).await,
            _ => Box::pin(request.run(store, actor, self.limits(deadline))).await,
        };
        if let Request::Doctor(Doctor { role }) = *request {
            let diagnosis = answered?.read().expect("the doctor replies with a diagnosis");
            let Diagnosis { mut findings, .. } = diagnosis;
            if matches!(role, None | Some(Login::Admin | Login::Relay)) {
                findings.extend(Box::pin(self.examine_receivers(source, store)).await);
            }
            if let Some(queue) = queue {
                findings.push(Box::pin(Doctor::examine_wake_queue(queue)).await);
            }
            return Ok(Reply::new(&Diagnosis::from(findings)));
        }
        let Some(queue) = queue else { return answered };
        if answered.as_ref().map_or_else(VerbError::needs_wake, |reply| reply.needs_wake) {
            Box::pin(wake_relay(queue, source, &self.metrics, deadline)).await;
        }
        answered
    }

    async fn wire(
        &self,
        show: &Show,
        source: Option<&str>,
        store: &Store,
    ) -> Result<Reply, VerbError> {
        let destinations = self.destinations(source).map_err(VerbError::Usage)?;
        Ok(Reply::new(&self.receivers.wire(show, store, &destinations).await?))
    }

    async fn examine_receivers(&self, source: Option<&str>, store: &Store) -> Vec<Finding> {
        match self.destinations(source) {
            Ok(destinations) => self.receivers.examine(store, &destinations).await,
            Err(problem) => vec![Finding::problem("destinations", problem)],
        }
    }

    fn destinations(&self, source: Option<&str>) -> Result<Destinations, String> {
        let destinations = &self.settings.relay.destinations;
        match source {
            Some(name) => destinations.for_source(name).map_err(|error| error.to_string()),
            None => Ok(destinations.clone()),
        }
    }

    fn job<'a>(&'a self, call: &Call<'a>) -> MigrationJob<'a> {
        MigrationJob {
            migration: self.migration.as_ref(),
            own: &self.settings.database,
            schema: &self.schema,
            listed: None,
            actor: call.actor,
            limits: self.limits(call.deadline),
        }
    }

    fn limits(&self, deadline: Instant) -> TimeLimits {
        TimeLimits::before(deadline, self.settings.relay.policy.deadline_margin)
    }

    /// Logs the error and explains it. It points to `migrate` if the login or the schema may be
    /// missing.
    fn failure(&self, error: &VerbError, source: Option<&Outbox>) -> Failure {
        let (database, schema) =
            source.map_or((&self.settings.database, &self.schema), |it| (&it.database, &it.schema));
        let mut failure = error.explain(database, Some("outbox_admin"), schema);
        if let VerbError::TooMuch(_) = error {
            tracing::warn!(error = failure.message, "command timed out");
        } else {
            log::failed(&failure);
        }
        if self.migration.is_some()
            && self.sources.is_none()
            && matches!(&*failure.code, "database_sign_in" | "schema_version")
        {
            failure.message += r#". After a deploy, first invoke {"command": "migrate"}"#;
        }
        failure
    }
}

/// A failed wake does not fail the command, because the change is committed.
async fn wake_relay(
    queue: &WakeQueue,
    source: Option<&str>,
    metrics: &FunctionMetrics,
    deadline: Instant,
) {
    let time = deadline.saturating_duration_since(Instant::now() + REPLY_MARGIN);
    let body = wake::body(source);
    let sent = tokio::time::timeout(time, queue.send(&body, Duration::ZERO)).await;
    if let Err(error) = sent.unwrap_or_else(|late| Err(late.into())) {
        tracing::warn!(error.r#type = error.code(), "could not send to the wake queue");
        metrics.wake_failed();
    }
}

/// Who asks, for the audit: the named operator, the invoker if Lambda knows it, and the request id
/// for `CloudTrail`.
fn actor(context: &Context, operator: Option<&str>) -> String {
    let request = &context.request_id;
    let operator = operator.map_or_default(|name| format!("{name} via "));
    match &context.identity {
        Some(invoker) => {
            let invoker = &invoker.identity_id;
            format!("{operator}admin function for {invoker}, request {request}")
        }
        None => format!("{operator}admin function, request {request}"),
    }
}
