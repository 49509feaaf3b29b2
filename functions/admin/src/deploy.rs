//! `{"command": "migrate", "deploy": true}`: the migration that a deploy runs before it updates the
//! relay.
//!
//! Deploy tools don't read replies, so the invocation fails unless every outbox is ready.

use outbox_ops::{Failure, MigrateReport, Migrated, Reply};
use outbox_runtime::logs;
use outbox_store::SCHEMA_VERSION;
use serde_json::json;

use crate::log;
use crate::migrate::{MigrationJob, Mode};
use crate::sources::AdminSources;

/// While Lambda updates this function, its previous code may still answer. That code must not report
/// an outbox as ready for the new relay. The template's resource repeats the request after this error.
pub(crate) fn require_version(expected: Option<i64>) -> Result<(), Failure> {
    let Some(expected) = expected.filter(|it| *it != i64::from(SCHEMA_VERSION)) else {
        return Ok(());
    };
    let message = format!(
        "the deploy expects schema version {expected}, but the admin function's code has version \
         {SCHEMA_VERSION}. Deploy the zips and the template of one release"
    );
    Err(Failure::new("other_release", message)).inspect_err(log::failed)
}

/// Only a function can read a file in a layer. Failing here keeps the working relay.
pub(crate) fn require_destinations(error: Option<&str>) -> Result<(), Failure> {
    error
        .map_or(Ok(()), |error| Err(not_ready(format!("the relay would refuse to start: {error}"))))
}

pub(crate) async fn single(job: MigrationJob<'_>) -> Result<Reply, Failure> {
    let report = job.run(Mode::Deploy).await.and_then(require_ready)?;
    Ok(reply(1, has_changed(&report).into()))
}

/// Stops at the first source that fails. The deploy is then rolled back, so migrating the others
/// would gain nothing.
pub(crate) async fn all(job: MigrationJob<'_>, sources: &AdminSources) -> Result<Reply, Failure> {
    let listing = job.with_retries(Mode::Deploy, async || sources.all_to_migrate().await).await;
    let listing = listing.inspect_err(log::failed)?;
    if let Some((name, problem)) = listing.broken.first_key_value() {
        return Err(not_ready(format!("the source {name} is defined wrongly: {problem}")));
    }
    if listing.outboxes.is_empty() {
        let message = "Sources lists no source, so nothing was migrated. Check that row security \
                       doesn't hide them. If there is none yet, deploy without MigrateInDeploy";
        return Err(not_ready(message.to_owned()));
    }
    let mut n_changed = 0;
    for (name, outbox) in &listing.outboxes {
        let migrated = async { job.run_on(outbox, Mode::Deploy).await.and_then(require_ready) };
        let report = logs::of_source(name, migrated).await.map_err(|failure| Failure {
            message: format!("source {name}: {}", failure.message),
            ..failure
        })?;
        n_changed += usize::from(has_changed(&report));
    }
    Ok(reply(listing.outboxes.len(), n_changed))
}

fn require_ready(report: MigrateReport) -> Result<MigrateReport, Failure> {
    if report.ready {
        return Ok(report);
    }
    let mut problems = match report.schema {
        Migrated::Done { unfinished, unrepaired, .. } => [unfinished, unrepaired].concat(),
        _ => Vec::new(),
    };
    problems.extend(report.problems);
    Err(not_ready(problems.join("; ")))
}

fn not_ready(message: String) -> Failure {
    let failure = Failure::new("not_ready", message);
    log::failed(&failure);
    failure
}

fn has_changed(report: &MigrateReport) -> bool {
    !report.logins.is_empty()
        || matches!(&report.schema, Migrated::Done { applied, repaired, .. }
            if !applied.is_empty() || !repaired.is_empty())
}

fn reply(n_outboxes: usize, n_changed: usize) -> Reply {
    Reply::new(&json!({"ready": true, "outboxes": n_outboxes, "changed": n_changed}))
}
