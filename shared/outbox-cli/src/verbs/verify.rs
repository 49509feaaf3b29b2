//! `outbox verify`: proves a deployed stack, with the operator's own AWS credentials.
//!
//! It finds everything by name, so it doesn't matter whether SAM, the CDK or Terraform made the
//! stack.

mod alarms;
mod awaited;
mod functions;
mod probe;
mod schedule;
mod schedules;
mod sources;
mod stack;

use outbox_ops::{Failure, Finding, Severity};
use outbox_runtime::advice::scope;
use serde::Serialize;
use stack::Stack;

use crate::all_sources::AllSources;
use crate::all_sources::summary::Summary;
use crate::args::VerifyArgs;
use crate::backend::Backend;
use crate::exit::Exit;
use crate::output::{Output, width};
use crate::prompt::progress_line;
use crate::source::chosen;
use crate::verbs::doctor;

/// It has names and addresses, but no payload or secret.
#[derive(Serialize)]
struct VerifyReport {
    stack: String,
    region: String,
    /// Of this program.
    version: &'static str,
    /// Whether no finding is a problem.
    healthy: bool,
    /// From the probe's enqueue until its queue accepted it. With sources, of the slowest.
    probe_latency_ms: Option<i64>,
    findings: Vec<Finding>,
    /// The functions' own checks that passed. The text only counts them.
    passed: Vec<Finding>,
    #[serde(flatten)]
    sources: Option<Summary<sources::Verified>>,
}

pub(crate) async fn run(args: &VerifyArgs, output: Output) -> Result<Exit, Failure> {
    // The suggested commands must run on a machine without access to the database.
    let admin = format!("{}-admin", args.stack);
    let report = scope::through(Some(admin), Box::pin(verify(&args.stack))).await?;
    output.show_list(&report, &report.findings, || {
        let sources = report.sources.iter().map(|all| all.text(None) + "\n\n");
        sources.chain([doctor::text(&report.findings, width())]).collect()
    })?;
    Ok(if report.healthy { Exit::Ok } else { Exit::Problem })
}

async fn verify(name: &str) -> Result<VerifyReport, Failure> {
    let mut progress = progress_line().with_message("looking for the stack");
    let stack = Stack::find(name).await?;
    progress.set_message("each function checks its own access");
    let functions::CheckedFunctions { mut findings, passed, has_outbox, has_sources, lacks_sqs } =
        match chosen() {
            Some(_) => Box::pin(functions::check_source(&stack, &stack.admin)).await?,
            None => Box::pin(functions::check(&stack)).await,
        };
    let wakes = stack.check_wake_source().await;
    let is_woken = wakes.as_ref().is_some_and(|it| it.severity == Severity::Ok);
    let parts = alarms::StackParts {
        has_sources: has_sources || chosen().is_some(),
        has_wakes: wakes.is_some(),
    };
    findings.extend(wakes);

    let (mut probe_latency_ms, mut sources, mut healthiest) = (None, None, None);
    if let (true, Backend::Function(function)) = (has_sources, &stack.admin) {
        progress.finish_and_clear(); // The sources have a bar.
        match sources::verify_all(&stack, &AllSources::Function(function.clone()), is_woken).await {
            Ok(all) => {
                findings.push(all.finding());
                probe_latency_ms = all.slowest_probe_ms();
                healthiest = all.healthiest().map(|source| function.on_source(Some(source)));
                sources = Some(all);
            }
            Err(failure) => findings.push(Finding::problem("admin function", failure.message)),
        }
        progress = progress_line();
    } else if lacks_sqs {
        findings.push(Finding::note("probe", "not sent, because the relay can't connect to SQS"));
    } else if has_outbox {
        progress.set_message("waiting for the probe");
        let (finding, latency_ms) = Box::pin(probe::send(&stack, &stack.admin, is_woken)).await;
        probe_latency_ms = latency_ms;
        findings.push(finding);
    } else {
        findings.push(Finding::note("probe", "not sent, because the admin function has a problem"));
    }
    let mut runs = None;
    if let Some(admin) = healthiest.as_ref().or(has_outbox.then_some(&stack.admin)) {
        progress.set_message("waiting for the relay's schedule to fire");
        match schedules::wait_for_run(&stack, admin).await {
            Ok(found) => runs = Some(found),
            Err(failure) => findings.push(Finding::problem("schedules", failure.message)),
        }
    }
    findings.extend(schedules::judge(&stack, runs));
    progress.set_message("checking the alarms");
    findings.extend(alarms::check(&stack, parts, runs.and_then(|runs| runs.first_seconds)).await);
    findings.push(stack.check_failure_queue().await);

    Ok(VerifyReport {
        stack: name.to_owned(),
        region: stack.region(),
        version: env!("CARGO_PKG_VERSION"),
        healthy: findings.iter().all(|finding| finding.severity != Severity::Problem),
        probe_latency_ms,
        findings,
        passed,
        sources,
    })
}
