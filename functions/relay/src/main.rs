//! The relay function: a timer or the wake queue invokes it, and an invocation is one run of the engine.
//!
//! Settings are read, and pool, publisher and engine built, once at cold start and without a connection
//! to anything: a database that is down fails the invocation, never the start. A panic fails its own
//! invocation only, for the runtime catches it; what that run had claimed waits for its lease.

mod doctor;
mod event;
mod failure;
mod fan_out;
mod metrics;
mod wake_ups;

use std::sync::Arc;
use std::time::{Duration, Instant};

use lambda_runtime::{Context, Diagnostic, LambdaEvent, service_fn};
use outbox_engine::{Error, FullReport, Relay};
use outbox_ops::Diagnosis;
use outbox_publish::AwsPublisher;
use outbox_runtime::settings::{run_interval, wake_queue};
use outbox_runtime::{Invocation, Metrics, Program, SdkConfig, Settings, Traces, claimed_by, logs};
use outbox_store::{Schema, Store};
use outbox_wake::WakeQueue;
use serde::Serialize;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use crate::event::Event;
use crate::failure::{failure, own_fault};
use crate::fan_out::FanOut;
use crate::metrics::measured;
use crate::wake_ups::{WakeUps, now_ms};

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let settings = Settings::from_env(Program::Relay)?;
    let traces = Traces::start(Program::Relay);
    logs::init_function(&settings.logs, &traces);
    let function = Arc::new(Function::new(settings, traces).await?);

    let stopping = Arc::clone(&function);
    lambda_runtime::spawn_graceful_shutdown_handler(|| async move { stopping.stop().await }).await;
    let handler =
        service_fn(|event: LambdaEvent<Event>| function.invoke(event.payload, event.context));
    lambda_runtime::run(handler).await.map_err(anyhow::Error::from_boxed)
}

/// What invocations share for as long as the container lives.
struct Function {
    relay: Relay<AwsPublisher>,
    linger: Duration,
    store: Store,
    fan_out: Option<FanOut>,
    wake_ups: Option<WakeUps>,
    enabled: bool,
    /// The names of those that the settings know.
    destinations: Vec<String>,
    settings: Settings,
    aws: SdkConfig,
    metrics: Metrics,
    traces: Traces,
    stop: CancellationToken,
    running: Mutex<()>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Answer {
    Run(Box<FullReport>),
    Doctor(Diagnosis),
}

impl Function {
    async fn new(settings: Settings, traces: Traces) -> anyhow::Result<Self> {
        let metrics = Metrics::new(&settings, Program::Relay);
        let pool = outbox_runtime::pool(&settings.database)?;
        let store =
            Store::new(pool, Schema::new(&settings.schema)?).with_run_interval(run_interval());
        let aws = outbox_runtime::aws_config().await;
        let publisher = AwsPublisher::new(&aws);
        let outbox_runtime::settings::Relay { destinations, policy, enabled, fan_out } =
            settings.relay.clone();
        let names: Vec<_> =
            destinations.iter().map(|destination| destination.name.clone()).collect();
        let fan_out = fan_out.and_then(|fan_out| FanOut::new(&aws, fan_out, names.clone()));
        let wake_ups = wake_queue().map(|url| {
            WakeUps::new(WakeQueue::new(&aws, url), store.clone(), names.clone(), metrics.clone())
        });
        let linger = policy.linger;
        let relay =
            Relay::new(store.clone(), publisher, destinations, policy, claimed_by(Program::Relay));
        let (stop, running) = (CancellationToken::new(), Mutex::new(()));
        let destinations = names;
        Ok(Self {
            relay,
            linger,
            store,
            fan_out,
            wake_ups,
            enabled,
            destinations,
            settings,
            aws,
            metrics,
            traces,
            stop,
            running,
        })
    }

    async fn invoke(&self, event: Event, context: Context) -> Result<Answer, Diagnostic> {
        let deadline = outbox_runtime::deadline(context.deadline);
        let _invocation = Invocation::begin(&context.request_id);
        let answer = if event.is_doctor {
            let diagnosis = doctor::examine(&self.store, &self.settings, &self.aws, deadline);
            Ok(Answer::Doctor(diagnosis.await))
        } else {
            Box::pin(self.run(event, deadline)).await.map(Box::new).map(Answer::Run)
        };
        self.traces.flush(deadline).await;
        answer
    }

    async fn run(&self, mut event: Event, deadline: Instant) -> Result<FullReport, Diagnostic> {
        if let (Some(wake_ups), false) = (&self.wake_ups, event.wakes.is_empty()) {
            event.wakes = wake_ups.sort_out(&event.wakes).await;
            if event.wakes.is_empty() {
                return Ok(FullReport::default());
            }
        }
        let (run, started_ms) = (self.metrics.start(), now_ms());
        let report = if self.enabled {
            let _running = self.running.lock().await;
            let ended = self.relay_messages(&event, deadline).await;
            ended.map_err(|error| failure(&self.settings.database, &error))?
        } else {
            tracing::info!("run skipped, because OUTBOX_ENABLED is false");
            FullReport::default()
        };
        let measured = measured(&report.counts, &self.destinations);
        if let Some(fault) = &report.own_fault {
            run.relay_failed(&measured);
            return Err(own_fault(&fault.code, &fault.detail));
        }
        if let (Some(wake_ups), true) = (&self.wake_ups, self.enabled)
            && let Err(error) =
                wake_ups.after_run(&report.counts, started_ms, &event.wakes, deadline).await
        {
            // The wake comes back, and its run plans again.
            run.relay_failed(&measured);
            return Err(failure(&self.settings.database, &Error::Claim(error)));
        }
        run.relayed(&measured);
        Ok(report)
    }

    /// Only a timer's run lingers and starts helpers.
    async fn relay_messages(&self, event: &Event, deadline: Instant) -> Result<FullReport, Error> {
        if event.is_helper || (self.wake_ups.is_some() && !event.wakes.is_empty()) {
            return self.relay.run_for(Duration::ZERO, Some(deadline), &self.stop).await;
        }
        let helpers = match &self.fan_out {
            Some(fan_out) => fan_out.wanted(&self.store, deadline).await,
            None => 0,
        };
        // A request of the SDK is large, and most runs make none.
        let beside = Box::pin(async {
            if let Some(fan_out) = &self.fan_out {
                fan_out.invoke_helpers(helpers, deadline, &self.stop).await;
            }
            if let Some(wake_ups) = &self.wake_ups {
                wake_ups.beside_timer(deadline).await;
            }
        });
        tokio::join!(self.relay.run_for(self.linger, Some(deadline), &self.stop), beside).0
    }

    /// Lets a run in flight mark what it has sent and hand back the rest.
    async fn stop(&self) {
        self.stop.cancel();
        drop(self.running.lock().await);
    }
}
