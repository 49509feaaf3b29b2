//! `outbox resume --all-sources`. It shows who made each pause and why, because a source may be
//! paused for a reason of its own.

use indicatif::ProgressBar;
use outbox_ops::{
    ALL_DESTINATIONS, ActivePause, Failure, Request, Resume, Resumed, Status, StatusOptions,
};
use serde::Serialize;

use super::in_all_sources::InAllSources;
use super::{by_owner, whose};
use crate::all_sources::summary::{Judged, Summary};
use crate::args;
use crate::backend::Backend;
use crate::exit::Exit;
use crate::output::Output;

/// What a resume did in one source, or would do.
#[derive(Clone, Serialize)]
struct SourceResume {
    resumed: bool,
    /// The pause that ends. Without one, a resume closes a breaker.
    pause: Option<ActivePause>,
    /// Whether another pause holds back some of the same messages.
    still_paused: bool,
}

impl Judged for SourceResume {}

pub(super) async fn run(
    what: &str,
    args: &args::ResumeArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let resume = &args.request;
    let flow = InAllSources::<SourceResume> {
        verb: "resume",
        done: "resumed",
        question: "Resume them?",
        is_change: |it| it.resumed,
        totals: &|all, verb| totals(all, verb, what),
    };
    let change = async |backend: &Backend, preview: &SourceResume| {
        // A yes at the prompt covers only the pause that was listed.
        let listed = preview.pause.as_ref().filter(|_| !resume.yes);
        let paused_since = listed.map(|it| it.since.clone());
        let request = Request::Resume(Resume { paused_since, ..resume.clone() });
        let reply: Resumed = backend.send_as(request, &args.who, &ProgressBar::hidden()).await?;
        if let (false, Some(newer)) = (reply.resumed, &reply.pause) {
            return Err(Failure::problem(format!("a newer pause stays, {}", whose(newer))));
        }
        let pause = reply.pause.or_else(|| preview.pause.clone());
        Ok(SourceResume { resumed: reply.resumed, pause, ..*preview })
    };
    let of_source = async |backend: &Backend| preview(backend, resume).await;
    flow.run(args, via, output, of_source, change).await
}

async fn preview(backend: &Backend, resume: &Resume) -> Result<SourceResume, Failure> {
    let Status { pauses, breakers, .. } =
        backend.send(Request::Status(StatusOptions::default())).await?;
    let name = resume.destination.as_deref().unwrap_or(ALL_DESTINATIONS);
    let pause = pauses.iter().find(|it| it.destination == name).cloned();
    let mut others = pauses.iter().filter(|it| it.destination != name);
    Ok(SourceResume {
        resumed: pause.is_some() || breakers.iter().any(|it| it.destination == name),
        pause,
        still_paused: others
            .any(|it| name == ALL_DESTINATIONS || it.destination == ALL_DESTINATIONS),
    })
}

fn totals(all: &Summary<SourceResume>, verb: &str, what: &str) -> String {
    let mut lines = Vec::from_iter(all.line_where(&format!("{verb} {what}"), |it| it.resumed));
    let resumed = all.named_results().filter(|(_, it)| it.resumed);
    lines.extend(by_owner(resumed.filter_map(|(source, it)| Some((source, it.pause.as_ref()?)))));
    lines.extend(all.line_where("  circuit breaker open", |it| it.resumed && it.pause.is_none()));
    lines.extend(all.line_where("another pause still applies", |it| it.still_paused));
    lines.join("\n")
}
