//! `outbox resume --target`. It asks before unsent messages get a new target, because the database
//! may be a copy.

use indicatif::ProgressBar;
use outbox_ops::{Failure, Request, Resume, Resumed, TargetChange};

use super::in_all_sources::InAllSources;
use super::with_note;
use crate::all_sources::summary::{Judged, Summary};
use crate::args::ResumeArgs;
use crate::backend::Backend;
use crate::exit::Exit;
use crate::output::{Output, plain};
use crate::prompt::{ask, can_ask};

impl Judged for Resumed {}

pub(super) async fn accept(
    what: &str,
    args: &ResumeArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    if args.all_sources {
        return in_all_sources(what, args, via, output).await;
    }

    let (backend, resume) = (Backend::open(via).await?, &args.request);
    let mut reply = send(&backend, args, resume.clone()).await?;
    if let Some(change) = reply.change.as_ref().filter(|it| !it.is_accepted && can_ask()) {
        let target = plain(resume.target.as_deref().unwrap_or_default());
        let question = if change.is_same {
            "Let a relay at an emulator take them?".to_owned()
        } else {
            format!("Send them to {target}?")
        };
        if !ask(&format!("{what} {}\n{question}", keeps(change)))? {
            return Err(Failure::problem("nothing was accepted"));
        }
        reply = send(&backend, args, Resume { yes: true, ..resume.clone() }).await?;
    }

    let text = match &reply.change {
        Some(change) if !change.is_accepted => {
            format!("nothing was accepted: {what} {}", keeps(change))
        }
        Some(change) if change.is_same => format!(
            "accepted the target of {what} again: a relay at an emulator may serve it, until a \
             relay reaches it at AWS"
        ),
        Some(change) if !change.is_kept => format!(
            "accepted the target of {what}, in place of {}. It has an emulator's account, so the \
             destination now keeps no target, and any relay may serve it",
            plain(change.kept_in_words())
        ),
        Some(change) => format!(
            "accepted the target of {what}, in place of {}, for {}",
            plain(change.kept_in_words()),
            change.unsent_in_words()
        ),
        None if reply.resumed => format!("accepted the target of {what}"),
        None => format!(
            "{what}: nothing to accept, because it is unknown or refuses no relay with that target"
        ),
    };
    output.show(&reply, || with_note(text, reply.note.as_deref()))?;
    Ok(if reply.resumed { Exit::Ok } else { Exit::Problem })
}

/// It lists each source's former target, so that a clone of another source stands out.
async fn in_all_sources(
    what: &str,
    args: &ResumeArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let resume = &args.request;
    let flow = InAllSources::<Resumed> {
        verb: "accept",
        done: "accepted",
        question: "Accept it?",
        is_change: |it| it.resumed,
        totals: &|all, verb| totals(all, verb, what, resume),
    };
    let preview = async |backend: &Backend| {
        let request = Resume { is_preview: true, reason: "preview".to_owned(), ..resume.clone() };
        let reply = send(backend, args, request).await?;
        // A source that keeps this target already must not be opened to emulators by the way.
        let change = reply.change.filter(|it| !it.is_same);
        Ok(Resumed { resumed: change.is_some(), change, ..reply })
    };
    let change = async |backend: &Backend, _: &Resumed| {
        send(backend, args, Resume { yes: true, ..resume.clone() }).await
    };
    flow.run(args, via, output, preview, change).await
}

async fn send(backend: &Backend, args: &ResumeArgs, resume: Resume) -> Result<Resumed, Failure> {
    backend.send_as(Request::Resume(resume), &args.who, &ProgressBar::hidden()).await
}

fn keeps(change: &TargetChange) -> String {
    let (kept, unsent) = (plain(change.kept_in_words()), change.unsent_in_words());
    if change.is_same {
        format!("keeps {kept} already, and refuses only a relay at an emulator. It has {unsent}")
    } else {
        format!("keeps {kept}, and has {unsent}")
    }
}

fn totals(all: &Summary<Resumed>, verb: &str, what: &str, resume: &Resume) -> String {
    let target = plain(resume.target.as_deref().unwrap_or_default());
    let start = format!("{verb} the target {target} for {what}");
    let mut lines = Vec::from_iter(all.line_where(&start, |it| it.resumed));
    lines.extend(all.named_results().filter_map(|(source, it)| {
        let change = it.change.as_ref()?;
        let (former, unsent) = (plain(change.kept_in_words()), change.unsent_in_words());
        Some(format!("  {source}: in place of {former}, for {unsent}"))
    }));
    lines.extend(all.line_where("a pause still applies", |it| it.note.is_some()));
    lines.join("\n")
}
