//! Has each function check its own login, role and network.

use std::time::{Duration, Instant};

use aws_sdk_lambda::operation::invoke::InvokeError;
use aws_sdk_lambda::primitives::Blob;
use outbox_ops::{Diagnosis, Doctor, Failure, Finding, ReceiverCheck, Request, Severity, subjects};
use outbox_publish::stack::aws_failure;
use outbox_runtime::advice::scope;
use serde_json::{Value, json};

use super::stack::Stack;
use crate::backend::Backend;

/// A function's diagnosis, or why there is none.
type FunctionDiagnosis = Result<Diagnosis, String>;

/// A relay that lingers and may run only once at a time is free for a few seconds of each minute.
const WAIT_FOR_CONCURRENCY: Duration = Duration::from_secs(65);

#[derive(Default)]
pub(super) struct CheckedFunctions {
    /// Problems and notes, and a summary for each function without a problem.
    pub(super) findings: Vec<Finding>,
    pub(super) passed: Vec<Finding>,
    /// Whether the admin function can work with the outbox.
    pub(super) has_outbox: bool,
    /// Whether the stack has many outboxes, of which none was checked.
    pub(super) has_sources: bool,
    /// Whether the relay can't connect to SQS. A probe would only fail, and might ring an alarm.
    pub(super) lacks_sqs: bool,
}

/// With many outboxes, the functions check only the list of sources.
pub(super) async fn check(stack: &Stack) -> CheckedFunctions {
    let (admin, relay, purge) = tokio::join!(
        examine_admin(&stack.admin),
        examine(stack, "relay", None),
        examine(stack, "purge", None)
    );
    let has_sources = admin.as_ref().is_err_and(Failure::needs_source);
    let admin = (!has_sources).then(|| admin.map_err(|failure| failure.message));
    CheckedFunctions { has_sources, ..CheckedFunctions::of(admin, relay, purge) }
}

/// One function after the other, so that a source takes two connections at most.
pub(super) async fn check_source(
    stack: &Stack,
    admin: &Backend,
) -> Result<CheckedFunctions, Failure> {
    let of_admin = examine_admin(admin).await?;
    let relay = examine(stack, "relay", admin.source()).await;
    let purge = examine(stack, "purge", admin.source()).await;
    Ok(CheckedFunctions::of(Some(Ok(of_admin)), relay, purge))
}

async fn examine_admin(admin: &Backend) -> Result<Diagnosis, Failure> {
    let Diagnosis { mut findings, .. } =
        Box::pin(admin.send(Request::Doctor(Doctor::default()))).await?;
    // That may be the relay from before the deploy. Today's relay checks its own targets.
    for finding in findings.iter_mut().filter(|it| it.subject == subjects::REFUSED_RELAY) {
        finding.severity = Severity::Note;
    }
    Ok(findings.into())
}

async fn examine(stack: &Stack, function: &str, source: Option<&str>) -> Result<Diagnosis, String> {
    let name = format!("{}-{function}", stack.name);
    let event = json!({"command": "doctor", "suggest_via": scope::via()});
    serde_json::from_value(invoke(stack, &name, event, source).await?).map_err(|_| {
        format!("the reply of {name} does not match this program: use the same release for both")
    })
}

/// Invokes the relay or the purge, and returns its reply.
pub(super) async fn invoke(
    stack: &Stack,
    name: &str,
    mut event: Value,
    source: Option<&str>,
) -> Result<Value, String> {
    if let Some(source) = source {
        event["source"] = source.into();
    }

    let invoke = stack.lambda.invoke().function_name(name).payload(Blob::new(event.to_string()));
    let deadline = Instant::now() + WAIT_FOR_CONCURRENCY;
    let output = loop {
        match Box::pin(invoke.clone().send()).await {
            Ok(output) => break output,
            Err(error)
                if !error
                    .as_service_error()
                    .is_some_and(InvokeError::is_too_many_requests_exception) =>
            {
                return Err(aws_failure("lambda:InvokeFunction", &error));
            }
            Err(_) if Instant::now() < deadline => tokio::time::sleep(Duration::from_secs(1)).await,
            Err(_) => {
                return Err(format!(
                    "Lambda throttles {name}. Raise ReservedConcurrency, or the account's concurrency"
                ));
            }
        }
    };

    let reply: Value =
        serde_json::from_slice(output.payload().map_or_default(Blob::as_ref)).unwrap_or_default();
    if output.function_error().is_some() {
        let cause = reply["errorMessage"].as_str().unwrap_or("no reason given");
        return Err(format!(
            "it failed ({cause}). Its log has the cause: aws logs tail /aws/lambda/{name}"
        ));
    }
    Ok(reply)
}

impl CheckedFunctions {
    fn of(
        admin: Option<FunctionDiagnosis>,
        relay: FunctionDiagnosis,
        purge: FunctionDiagnosis,
    ) -> Self {
        // The probe needs only the database, and shows what another problem means for a message.
        let is_harmless = |it: &Finding| {
            it.severity != Severity::Problem
                || it.subject == subjects::WAKE_QUEUE
                || it.subject == subjects::PAYLOADS
                || ReceiverCheck::is_source_of(it)
        };
        let has_outbox = matches!(&admin, Some(Ok(it)) if it.findings.iter().all(is_harmless));
        let lacks_sqs =
            relay.iter().flat_map(|it| &it.findings).any(|it| it.subject == subjects::PROBE_QUEUE);

        let mut checked = Self { has_outbox, lacks_sqs, ..Self::default() };
        for (function, diagnosis) in
            [("admin", admin), ("relay", Some(relay)), ("purge", Some(purge))]
        {
            if let Some(diagnosis) = diagnosis {
                checked.add(&format!("{function} function"), diagnosis);
            }
        }
        checked
    }

    fn add(&mut self, function: &str, diagnosis: Result<Diagnosis, String>) {
        let Diagnosis { healthy, findings } = match diagnosis {
            Ok(diagnosis) => diagnosis,
            Err(cause) => return self.findings.push(Finding::problem(function, cause)),
        };

        let named = findings.into_iter().map(|finding| Finding {
            subject: function.to_owned(),
            advice: format!("{}: {}", finding.subject, finding.advice),
            ..finding
        });
        let (passed, mut others): (Vec<_>, Vec<_>) =
            named.partition(|it| it.severity == Severity::Ok);

        if healthy {
            self.findings.push(Finding::ok(
                function,
                format!("{} checks of its access passed", passed.len()),
            ));
        }

        // All three see the same database, and would repeat its findings.
        others.retain(|new| self.findings.iter().all(|known| known.advice != new.advice));
        if !healthy && others.iter().all(|it| it.severity != Severity::Problem) {
            self.findings.push(Finding::note(function, "it reports the same problem"));
        }
        self.findings.extend(others);
        self.passed.extend(passed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_subjects_of_findings_are_recognised_by_their_fixed_text() {
        let reply = |subject: &str| {
            Ok(Diagnosis { healthy: false, findings: vec![Finding::problem(subject, "any text")] })
        };
        let check =
            |admin, relay| CheckedFunctions::of(Some(reply(admin)), reply(relay), reply(""));

        let queues = check("wake queue", "probe queue");
        assert!(queues.has_outbox && queues.lacks_sqs);

        let database = check("database", "database");
        assert!(!database.has_outbox && !database.lacks_sqs);
    }
}
