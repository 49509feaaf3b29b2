//! `outbox doctor`: the database, and every destination against the real queue or topic.

use std::collections::BTreeMap;
use std::env;

use outbox_ops::{Diagnosis, Doctor, Failure, Finding, ReceiverCheck, Request, Severity};
use outbox_publish::AwsPublisher;
use outbox_runtime::settings::{SourceRole, wake_queue};
use outbox_runtime::{Program, aws_config};
use outbox_store::{Login, Store};
use outbox_wake::WakeQueue;
use tokio::sync::OnceCell;

use crate::all_sources::AllSources;
use crate::all_sources::summary::{Judged, Summary, Trouble};
use crate::backend::Backend;
use crate::context::Context;
use crate::exit::Exit;
use crate::output::{Output, hanging, plain, width};
use outbox_runtime::aws_access::sign_in_for;

pub(crate) async fn run(args: Doctor, via: Option<&str>, output: Output) -> Result<Exit, Failure> {
    let login = if args.role == Some(Login::Relay) { SourceRole::Relay } else { SourceRole::Admin };
    let (base, lacks_destinations) = match via {
        Some(_) => (None, None),
        None => context(args.role).map(|(base, lacks)| (Some(base), lacks))?,
    };

    let examiner = Examiner { role: args.role, lacks_destinations, ..Examiner::default() };
    let of = async |backend: &Backend| Box::pin(examiner.examine(backend)).await;
    let backend = async {
        match base {
            Some(base) => Backend::of(base.on_one_outbox(login).await?),
            None => Backend::open(via).await,
        }
    };

    let report = match Box::pin(async { of(&backend.await?).await }).await {
        Err(failure) if failure.needs_source() => {
            let sources = match via {
                Some(_) => AllSources::open(via, login).await?,
                None => AllSources::direct(context(args.role)?.0, login)?,
            };
            let all = Summary::of(Box::pin(sources.each(of)).await?);
            let all = all.noting(sources.notes().await);
            let doubts = doubts(&all);
            return all.expecting_sources().show(output, doubts);
        }
        report => report?,
    };

    output.show_list(&report, &report.findings, || text(&report.findings, width()))?;
    Ok(if report.healthy { Exit::Ok } else { Exit::Problem })
}

/// The summary of all sources leaves notes out, but an incomplete check must not look like a passed
/// one.
fn doubts(all: &Summary<Diagnosis>) -> Option<String> {
    let lacks_targets = |it: &Diagnosis| it.findings.contains(&targets_not_checked());
    let lines = [
        all.line_where("queues, topics and buses were not checked", lacks_targets),
        all.line_where("--source shows notes about receivers", doubts_receivers),
    ];
    lines.into_iter().flatten().reduce(|first, second| format!("{first}\n{second}"))
}

/// Only the relay's own settings and credentials can show that it reaches its targets.
fn targets_not_checked() -> Finding {
    Finding::note(
        "targets",
        "not checked: whether each queue, topic and bus exists, lets the relay send, and fits its \
         settings. For a stack, use the command `verify STACK`. Otherwise run doctor with the \
         relay's login, settings and AWS credentials",
    )
}

fn doubts_receivers(diagnosis: &Diagnosis) -> bool {
    let is_doubt = |it: &Finding| it.severity == Severity::Note && ReceiverCheck::is_source_of(it);
    diagnosis.healthy && diagnosis.findings.iter().any(is_doubt)
}

impl Judged for Diagnosis {
    fn troubles(&self, source: &str) -> Vec<Trouble> {
        let problems = self.findings.iter().filter(|it| it.severity == Severity::Problem);
        problems.map(|finding| Trouble::of_finding(source, finding)).collect()
    }
}

/// It signs in to AWS and checks the wake queue only once, however many sources it examines.
#[derive(Default)]
struct Examiner {
    role: Option<Login>,
    lacks_destinations: Option<Failure>,
    publisher: OnceCell<Result<AwsPublisher, Failure>>,
    receivers: ReceiverCheck,
    wake_queue: OnceCell<Finding>,
}

impl Examiner {
    async fn examine(&self, backend: &Backend) -> Result<Diagnosis, Failure> {
        let Backend::Database { context, store } = backend else {
            let request = Request::Doctor(Doctor { role: self.role });
            let mut diagnosis: Diagnosis = backend.send(request).await?;
            // The admin function never checks them, whatever its login.
            diagnosis.findings.push(targets_not_checked());
            return Ok(diagnosis);
        };
        Ok(self.examine_here(context, store).await?.into())
    }

    /// Checks this machine's settings, which may be a relay's.
    async fn examine_here(
        &self,
        context: &Context,
        store: &Store,
    ) -> Result<Vec<Finding>, Failure> {
        let examined = if has_destinations() {
            Doctor::examine_as(store, self.role).await
        } else {
            Doctor { role: self.role }.examine_without_destinations(store).await
        };
        let examined = examined.map_err(|error| context.failure(error))?;
        if let (Login::Relay, Some(failure)) = (examined.role, &self.lacks_destinations) {
            return Err(with_problems(failure.clone(), &examined.findings));
        }

        let mut findings = examined.findings;
        if examined.role == Login::Relay {
            let known = &context.settings.relay.destinations;
            findings.extend(Doctor::unknown_destinations(&examined.backlog, known));
            // The limits were read only if the login has all of a relay's rights.
            if examined.allowed_bytes.is_some() {
                let aws = Box::pin(aws_config()).await;
                findings.extend(Doctor::examine_kept_targets(store, known, &aws).await);
            }
            findings
                .extend(self.inspect_destinations(context, examined.allowed_bytes.as_ref()).await);
        }

        let reads_messages = matches!(examined.role, Login::Relay | Login::Admin);
        let sign_in_failed = self.publisher.get().is_some_and(Result::is_err);
        if reads_messages && !sign_in_failed {
            let destinations = &context.settings.relay.destinations;
            findings.extend(self.receivers.examine(store, destinations).await);
        }

        if let Some(url) = wake_queue() {
            let examine = async || {
                let queue = WakeQueue::new(&Box::pin(aws_config()).await, url);
                Box::pin(Doctor::examine_wake_queue(&queue)).await
            };
            findings.push(self.wake_queue.get_or_init(examine).await.clone());
        }

        if examined.role != Login::Relay {
            findings.push(targets_not_checked());
        }
        Ok(findings)
    }

    /// In the order of their names.
    async fn inspect_destinations(
        &self,
        context: &Context,
        allowed_bytes: Option<&BTreeMap<String, usize>>,
    ) -> Vec<Finding> {
        let destinations = &context.settings.relay.destinations;
        let sign_in = async || Ok(AwsPublisher::new(&Box::pin(sign_in_for(destinations)).await?));
        let publisher = match self.publisher.get_or_init(sign_in).await {
            Ok(publisher) => publisher,
            // Each destination would say the same.
            Err(failure) => return vec![Finding::problem("AWS", &failure.message)],
        };
        let schema = &context.settings.schema;
        Doctor::examine_destinations(
            None,
            publisher,
            &self.receivers,
            destinations,
            allowed_bytes,
            schema,
        )
        .await
    }
}

/// Whether they are set, even to something invalid.
fn has_destinations() -> bool {
    let is_set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    is_set("OUTBOX_DESTINATIONS") || is_set("OUTBOX_DESTINATIONS_FILE")
}

/// Adds the database's problems to a failure of the settings, which would otherwise hide them.
fn with_problems(failure: Failure, findings: &[Finding]) -> Failure {
    let problems = findings.iter().filter(|it| it.severity == Severity::Problem);
    problems.fold(failure, |failure, Finding { subject, advice, .. }| {
        failure.and(&plain(&format!("another problem ({subject}): {advice}")))
    })
}

/// Reads the settings for that role. Only a relay needs destinations. If the role is not known yet,
/// missing destinations are returned as a failure to report in case the login turns out to be a
/// relay's.
fn context(role: Option<Login>) -> Result<(Context, Option<Failure>), Failure> {
    match role {
        Some(Login::Relay) => Ok((Context::quiet(Program::Relay)?, None)),
        Some(_) => Ok((Context::quiet(Program::CommandLine)?, None)),
        None => match Context::quiet(Program::Relay) {
            Ok(context) => Ok((context, None)),
            Err(failure) => Ok((Context::quiet(Program::CommandLine)?, Some(failure))),
        },
    }
}

/// The findings in columns, or as wrapped paragraphs if the terminal is too narrow; then the
/// counts.
pub(super) fn text(findings: &[Finding], width: usize) -> String {
    let longest = findings.iter().map(|finding| finding.subject.chars().count()).max().unwrap_or(0);
    let mut lines: Vec<String> = findings
        .iter()
        .map(|Finding { severity, subject, advice }| {
            plain(&format!("{:<8} {subject:<longest$}  {advice}", severity.as_str()))
        })
        .collect();
    if lines.iter().any(|line| line.chars().count() > width) {
        let paragraph = |Finding { severity, subject, advice }: &Finding| {
            hanging(&format!("{:<9}", severity.as_str()), &format!("{subject}: {advice}"), width)
        };
        lines = findings.iter().map(paragraph).collect();
    }

    let count = |of: Severity| findings.iter().filter(|finding| finding.severity == of).count();
    let n_problems = count(Severity::Problem);
    let n_notes = count(Severity::Note);
    let plural = |n: usize| if n == 1 { "" } else { "s" };
    lines.push(format!(
        "{n_problems} problem{}, {n_notes} note{}",
        plural(n_problems),
        plural(n_notes)
    ));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_has_a_line_for_each_finding_and_the_counts() {
        let findings = [
            Finding::ok("outbox", "is there"),
            Finding::note("destination a", "is encrypted"),
            Finding::problem("destination b", "does not exist"),
        ];
        let expected = "ok       outbox         is there\n\
                        note     destination a  is encrypted\n\
                        problem  destination b  does not exist\n\
                        1 problem, 1 note";
        assert_eq!(text(&findings, usize::MAX), expected);
        let narrow = "ok       outbox: is there\n\
                      note     destination a: is\n         encrypted\n\
                      problem  destination b: does not\n         exist\n\
                      1 problem, 1 note";
        assert_eq!(text(&findings, 32), narrow);
    }
}
