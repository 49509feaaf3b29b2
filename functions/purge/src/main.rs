//! The purge function: a timer invokes it, and it deletes dispatched messages past their retention.
//!
//! Its start connects to nothing. The program has no publisher in it, so it cannot send a message
//! even by mistake.

mod doctor;
mod event;

use lambda_runtime::{Diagnostic, LambdaEvent, service_fn};
use outbox_ops::purge::{PurgeReport, Purger, Start, log_failure};
use outbox_ops::{Reply, catalogue};
use outbox_runtime::advice::{Failure, scope};
use outbox_runtime::settings::{SourceRole, Sources};
use outbox_runtime::{
    FunctionMetrics, Invocation, Program, Settings, aws_config, claimed_by, logs, new_stack,
};
use outbox_sources::Catalogue;
use outbox_store::{Store, TimeLimits};

use crate::event::PurgeEvent;

/// One or two runs may run out of time after a burst. The third in a row raises the alarm.
const BEHIND_AFTER: u32 = 3;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let settings = Settings::from_env(Program::Purge)?;
    logs::init(&settings.logs, logs::Stream::Stdout);
    let metrics = FunctionMetrics::new(&settings, Program::Purge);
    let catalogue = Catalogue::new(Sources::from_env(), &settings, SourceRole::Admin);
    let catalogue = &catalogue.map_err(|it| anyhow::anyhow!(it.message))?;
    let aws = if settings.purge.archive.is_some() { Some(aws_config().await) } else { None };
    let run_by = &claimed_by(Program::Purge);
    let purger = Purger {
        settings: &settings.purge,
        aws: aws.as_ref(),
        run_by,
        start: Start::Deployed { behind_after: BEHIND_AFTER },
    };

    let invoke = async |LambdaEvent { payload: event, context }: LambdaEvent<PurgeEvent>| {
        let _invocation = Invocation::begin(&context.request_id);
        if event.is_doctor {
            let examine = async |store: &Store, settings: &Settings| {
                // With sources, these settings have the source's folder already.
                let purger = Purger { settings: &settings.purge, ..purger };
                Box::pin(doctor::examine(purger, store, &settings.database)).await
            };
            let diagnosis =
                catalogue::examine(catalogue, event.source.as_deref(), &settings, examine);
            return Ok(Reply::new(&scope::through(event.suggest_via, diagnosis).await));
        }
        let deadline = outbox_runtime::deadline(context.deadline);
        let limits = TimeLimits::before(deadline, settings.relay.policy.deadline_margin);
        let answer = purge(&purger, catalogue, limits, &metrics).await;
        answer.map_err(|it| Diagnostic { error_type: it.code, error_message: it.message })
    };
    lambda_runtime::run(service_fn(|event| Box::pin(invoke(event))))
        .await
        .map_err(anyhow::Error::from_boxed)
}

/// One source that fails makes the invocation fail, but only after all others have had their visit.
async fn purge(
    purger: &Purger<'_>,
    catalogue: &Catalogue,
    limits: TimeLimits,
    metrics: &FunctionMetrics,
) -> Result<Reply, Failure> {
    let run = metrics.start();
    let (report, result) = match catalogue.read_for_sweep().await.inspect_err(log_failure) {
        Ok(()) => {
            let ended = purger.run(catalogue, limits, async |_, _| Ok(true), |_, _| ()).await;
            (ended.sum(), ended.log().and_then(|()| ended.check_all_visited()))
        }
        Err(failure) => (PurgeReport::default(), Err(failure)),
    };
    match result {
        Ok(()) => {
            new_stack::on_success();
            run.purged(report.purged);
        }
        Err(failure) if report.purged > 0 => {
            run.failed_after_purging(report.purged);
            return Err(failure);
        }
        Err(failure) if new_stack::excuses(&failure.code) => run.discard(),
        Err(failure) => return Err(failure),
    }
    Ok(Reply::new(&report))
}
