//! `outbox pause` and `outbox resume`

mod in_all_sources;
mod resume_all;
mod target;

use std::collections::BTreeMap;

use indicatif::ProgressBar;
use outbox_ops::{
    ActivePause, Failure, Paused, Request, Resume, Resumed, name_in_words, whose_pause,
};
use outbox_runtime::advice::Command;

use crate::all_sources::steering::Steering;
use crate::all_sources::summary::{Judged, Summary, in_sources};
use crate::args;
use crate::backend::Backend;
use crate::context::actor;
use crate::exit::Exit;
use crate::output::{Output, plain};
use crate::prompt::{ask, can_ask};

const FOR_A_NEW_NAME: &str = "to exit 0 for a name that is not in use yet, pause with --yes";

pub(crate) async fn pause(
    args: args::PauseArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let args::PauseArgs { request: mut pause, destination_flag, all_sources, yes, who } = args;
    pause.destination = pause.destination.or(destination_flag);
    pause.check().map_err(|error| Failure::usage(error.to_string()))?;

    let send = async |backend: &Backend| {
        let request = Request::Pause(pause.clone());
        let mut reply: Paused = backend.send_as(request, &who, &ProgressBar::hidden()).await?;
        // The settings know a destination before its first message, so its name is no typo.
        if let (Backend::Database { context, .. }, Some(name)) = (backend, &pause.destination)
            && reply.is_unknown
            && context.settings.relay.destinations.get(name).is_some()
        {
            (reply.is_unknown, reply.note) = (false, None);
        }
        Ok::<_, Failure>(reply)
    };

    let what = what(pause.destination.as_deref());
    if all_sources {
        let all = Steering::open(via).await?.each(send).await;
        let totals = totals(&all, &what);
        let problem = format!("no source knows that destination; {FOR_A_NEW_NAME}");
        let all = all.expecting_any(|it| yes || !it.is_unknown, &problem);
        return all.show(output, Some(totals));
    }

    let reply = send(&Backend::open(via).await?).await?;
    let text = match &reply.pause {
        _ if reply.paused => format!("paused {what}"),
        Some(earlier) => format!("{what}: already paused {}", whose(earlier)),
        None => format!("{what}: already paused; see {}", Command::new("status")),
    };
    let text = with_note(text, still_go_out(reply.claimed).as_deref());
    let text = with_note(text, reply.note.as_deref());
    let lacks_yes = reply.paused && reply.is_unknown && !yes;
    output.show(&reply, || with_note(text, lacks_yes.then_some(FOR_A_NEW_NAME)))?;
    Ok(if reply.paused && !lacks_yes { Exit::Ok } else { Exit::Problem })
}

impl Judged for Paused {}

fn still_go_out(n_claimed: i64) -> Option<String> {
    let go = if n_claimed == 1 { "message still goes" } else { "messages still go" };
    let status = Command::new("status");
    (n_claimed > 0).then(|| {
        format!(
            "{n_claimed} claimed {go} out; the pause has settled once {status} shows 0 under claimed"
        )
    })
}

fn totals(all: &Summary<Paused>, what: &str) -> String {
    let mut lines = Vec::from_iter(all.line_where(&format!("paused {what}"), |it| it.paused));
    lines.extend(all.line_where("already paused", |it| !it.paused));
    let earlier = all.named_results().filter_map(|(source, it)| Some((source, it.pause.as_ref()?)));
    lines.extend(by_owner(earlier));
    lines.extend(still_go_out(all.results().map(|it| it.claimed).sum()));
    let is_uncounted = |it: &Paused| !it.is_unknown && it.note.is_some();
    lines.extend(all.line_where("claimed messages may still go out", is_uncounted));
    if all.results().next().is_some() && all.results().all(|it| it.is_unknown) {
        lines.push("no message has that destination yet, so check its spelling".to_owned());
    }
    if !all.ok {
        lines.push("the sources that failed may still send: run this command again".to_owned());
    }
    lines.join("\n")
}

pub(crate) async fn resume(
    mut args: args::ResumeArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    args.request.destination = args.request.destination.or(args.destination_flag.take());
    let args::ResumeArgs { request: resume, who, .. } = &args;
    let mut what = what(resume.destination.as_deref());
    if let Some(group) = &resume.message_group {
        what = format!("group {} of {what}", plain(&name_in_words(group)));
    }

    if !args.dry_run {
        resume.check().map_err(|error| Failure::usage(error.to_string()))?;
    }
    if resume.target.is_some() {
        return Box::pin(target::accept(&what, &args, via, output)).await;
    }
    if args.all_sources {
        return Box::pin(resume_all::run(&what, &args, via, output)).await;
    }

    let backend = Backend::open(via).await?;
    let send = async |resume: Resume| -> Result<Resumed, Failure> {
        backend.send_as(Request::Resume(resume), who, &ProgressBar::hidden()).await
    };
    let mut reply = send(resume.clone()).await?;
    // If the pause is replaced while the question is open, the new one stays and is shown next.
    while let (false, Some(other)) = (reply.resumed, &reply.pause)
        && !resume.mine
        && !resume.yes
        && can_ask()
    {
        if !ask(&format!("{what}: paused {}\nThat pause is not yours. End it?", whose(other)))? {
            return Err(Failure::problem("nothing was resumed"));
        }
        reply = send(Resume { paused_since: Some(other.since.clone()), ..resume.clone() }).await?;
    }

    let text = match &reply.pause {
        Some(ended) if reply.resumed => {
            format!("resumed {what}\nthis ended the pause {}", whose(ended))
        }
        Some(other) if !resume.mine => format!("{what}: still paused {}", whose(other)),
        Some(other) => format!(
            "{what}: still paused {}\n--mine ends only a pause by {} with the reason \"{}\"",
            whose(other),
            plain(&actor(who)),
            plain(&resume.reason)
        ),
        None if reply.resumed => format!("resumed {what}"),
        None => format!("{what}: nothing to resume; see {}", Command::new("status")),
    };
    output.show(&reply, || with_note(text, reply.note.as_deref()))?;
    Ok(if reply.resumed { Exit::Ok } else { Exit::Problem })
}

fn whose(pause: &ActivePause) -> String {
    plain(&whose_pause(pause))
}

/// A line for each name and reason, with its sources and the time of its earliest pause.
fn by_owner<'a>(pauses: impl Iterator<Item = (&'a str, &'a ActivePause)>) -> Vec<String> {
    let mut owners = BTreeMap::new();
    for (source, pause) in pauses {
        let (earliest, sources) =
            owners.entry((&pause.by, &pause.reason)).or_insert((pause, Vec::new()));
        if pause.since < earliest.since {
            *earliest = pause;
        }
        sources.push(source);
    }
    let lines = owners.into_values();
    lines
        .map(|(pause, sources)| format!("  paused {} {}", whose(pause), in_sources(&sources)))
        .collect()
}

fn what(destination: Option<&str>) -> String {
    match destination {
        Some(name) => format!("destination {}", plain(&name_in_words(name))),
        None => "all destinations".to_owned(),
    }
}

fn with_note(text: String, note: Option<&str>) -> String {
    match note {
        Some(note) => format!("{text}\n{}", plain(note)),
        None => text,
    }
}
