//! Finds out whose pause it is, if the admin function is too old to say so in its reply. The
//! command has done its work by then, so a failure here only loses these details.

use outbox_ops::{AuditPage, Request, Status, StatusOptions, read_time};
use outbox_store::ActivePause;
use serde_json::json;

use crate::backend::Backend;

pub(super) async fn standing_pause(backend: &Backend, destination: &str) -> Option<ActivePause> {
    let Backend::Function(_) = backend else { return None };
    let status: Status = backend.send(Request::Status(StatusOptions::default())).await.ok()?;
    status.pauses.into_iter().find(|pause| pause.destination == destination)
}

/// Only the audit still knows it. This reads the audit's latest page, which has the resume itself.
pub(super) async fn ended_pause(backend: &Backend, destination: &str) -> Option<ActivePause> {
    let Backend::Function(_) = backend else { return None };
    let page: AuditPage = backend.send(Request::Audit { after: None }).await.ok()?;
    let whole_destination = json!({ "destination": destination });
    let mut newest_first = page.entries.into_iter().filter(|entry| {
        matches!(&*entry.action, "pause" | "resume") && entry.selection == whole_destination
    });
    let resume = newest_first.find(|entry| entry.action == "resume")?;
    // After another resume, this one has only closed a circuit breaker.
    let pause = newest_first.next().filter(|entry| entry.action == "pause")?;

    let lasted = read_time(&resume.acted_at)?.duration_since(read_time(&pause.acted_at)?);
    Some(ActivePause {
        destination: destination.to_owned(),
        since: pause.acted_at,
        seconds: lasted.unwrap_or_default().as_secs_f64(),
        by: pause.actor,
        reason: pause.reason,
    })
}
