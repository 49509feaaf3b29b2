//! The relay function: a timer or the wake queue invokes it. It maps the scheduler of
//! `outbox-sources` to Lambda's invocations and to the wake queue.
//!
//! ```text
//! event.rs          reads an invocation's event
//! function.rs       an invocation from start to end: its result and its metrics (metrics.rs)
//! visits.rs         the visits of one invocation
//! bodies.rs         the messages of the wake queue
//!   rules.rs        which of them need a visit
//! wake_sender.rs    sends them
//! extra_relays.rs   starts more relays for a single outbox's backlog
//! limits.rs         the numbers for sweeps and wakes
//! probe.rs          the destination of outbox verify
//! doctor.rs         the checks of outbox doctor, with the relay's own login
//! ```
//!
//! Lambda deletes a wake if the invocation succeeds. If the next wake can't be sent, `rules.rs`
//! decides whether the invocation fails. A source that failed gets a new wake.
//!
//! The runtime catches a panic, which fails only its own invocation. The messages of that run then
//! wait for their lease to end.

mod bodies;
mod doctor;
mod event;
mod extra_relays;
mod function;
mod limits;
mod metrics;
mod probe;
mod rules;
mod visits;
mod wake_sender;

use std::sync::Arc;

use lambda_runtime::{Diagnostic, LambdaEvent, service_fn};
use outbox_ops::{Reply, catalogue};
use outbox_runtime::advice::scope;
use outbox_runtime::{Invocation, Program, Settings, Traces, logs};
use outbox_store::Store;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use crate::event::RelayEvent;
use crate::function::RelayFunction;

#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    // In KiB. See contributing/decisions.md#the-relay-uses-mimalloc.
    #[cfg(target_os = "linux")]
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_immediate_size, 1_536);

    let settings = Settings::from_env(Program::Relay)?;
    let traces = Traces::start(Program::Relay);
    logs::init_function(&settings.logs, &traces);
    let aws = outbox_runtime::aws_config().await;
    let stop = CancellationToken::new();
    let function = RelayFunction::new(&settings, &aws, stop.clone())
        .map_err(|it| anyhow::anyhow!(it.message))?;

    // A shutdown lets a run mark what it has sent and release the rest.
    let running = Arc::new(Mutex::new(()));
    let ended = Arc::clone(&running).lock_owned();
    lambda_runtime::spawn_graceful_shutdown_handler(|| async move {
        stop.cancel();
        drop(ended.await);
    })
    .await;

    let invoke = async |LambdaEvent { payload: event, context }: LambdaEvent<RelayEvent>| {
        let deadline = outbox_runtime::deadline(context.deadline);
        let _invocation = Invocation::begin(&context.request_id);
        let answer = if event.is_doctor {
            let examine = async |store: &Store, settings: &Settings| {
                doctor::examine(store, settings, &aws, deadline).await
            };
            let diagnosis = catalogue::examine(
                function.catalogue(),
                event.source.as_deref(),
                &settings,
                examine,
            );
            Ok(Reply::new(&scope::through(event.suggest_via, Box::pin(diagnosis)).await))
        } else {
            let _running = running.lock().await;
            function.invoke(&event, deadline).await.map(|report| Reply::new(&report))
        };
        traces.flush(deadline).await;
        answer.map_err(|it| Diagnostic { error_type: it.code, error_message: it.message })
    };
    lambda_runtime::run(service_fn(|event| Box::pin(invoke(event))))
        .await
        .map_err(anyhow::Error::from_boxed)
}
