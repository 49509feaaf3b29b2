//! `outbox tail`: polls the outbox, and prints what changed.

mod follow;

use std::io::{self, ErrorKind, Write};
use std::time::Duration;

use follow::{Following, TailEvent};
use outbox_ops::{Failure, Request, Seen, TAIL_LIMIT, check_destination};
use outbox_runtime::advice::Command;

use crate::args::{Form, TailArgs, TailStatus};
use crate::backend::Backend;
use crate::colour::Colour;
use crate::exit::{self, Exit};
use crate::output::{Output, plain};
use crate::signals::stop_at_signal;
use crate::wake::warn;

/// Longest wait between two tries while the database is away.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

const CUT_NOTE: &str =
    "many messages are pending or dead, so changes to the older ones may be missing";

pub(crate) async fn run(
    args: &TailArgs,
    via: Option<&str>,
    Output(form): Output,
) -> Result<Exit, Failure> {
    if form == Form::Json {
        return Err(Failure::usage("tail does not support --output json: use --output ndjson"));
    }
    check_destination(args.destination.as_deref())
        .map_err(|error| Failure::usage(error.to_string()))?;
    tokio::select! {
        biased;
        stopped = interrupted() => stopped.map(|()| Exit::Ok),
        ended = follow(args, via, form) => ended,
    }
}

/// Waits for Ctrl-C. A container's first process must also handle SIGTERM, or Linux drops it.
async fn interrupted() -> Result<(), Failure> {
    if std::process::id() == 1 {
        stop_at_signal()?.cancelled().await;
    } else {
        _ = tokio::signal::ctrl_c().await;
    }
    Ok(())
}

/// Ends when nobody reads any more.
async fn follow(args: &TailArgs, via: Option<&str>, form: Form) -> Result<Exit, Failure> {
    let interval = args.interval.duration();
    let backend = Backend::open(via).await?;
    let mut following = begin(&backend).await?;
    let colour = Colour::for_stdout();
    let mut pause = interval;
    let mut cut_note = Some(format!("{CUT_NOTE}: see {}", Command::new("list")));

    loop {
        warn(cut_note.take_if(|_| following.is_cut).as_deref());
        match poll(&backend, &following).await {
            Ok((seen, is_full)) => {
                pause = interval;
                let events = following.take(seen);
                let wanted = events.iter().filter(|event| is_wanted(args, event));
                for event in wanted {
                    if !write_line(&line(event, form, colour))? {
                        return Ok(Exit::Ok);
                    }
                }
                // Catch up with a burst without pausing.
                if is_full {
                    continue;
                }
            }
            Err(failure) if failure.is_transient => {
                exit::report(&failure.and("retrying"));
                pause = (pause * 2).min(LONGEST_PAUSE.max(interval));
            }
            Err(failure) => return Err(failure),
        }

        tokio::time::sleep(pause).await;
    }
}

/// Follows the messages that are already there, without printing them.
async fn begin(backend: &Backend) -> Result<Following, Failure> {
    let (latest, kept): (Vec<i64>, Vec<i64>) = backend.send(Request::TailStart).await?;
    let mut following = Following::new(&latest, kept);
    let (seen, _) = poll(backend, &following).await?;
    following.learn(seen);
    Ok(following)
}

/// Returns the new and changed messages, and whether there may be more new ones.
async fn poll(backend: &Backend, following: &Following) -> Result<(Vec<Seen>, bool), Failure> {
    let (after, followed) = following.next_poll();
    let seen: Vec<Seen> = backend.send(Request::TailPoll { after, followed }).await?;
    let n_new = seen.iter().filter(|seen| seen.id > after).count() as u64;
    Ok((seen, n_new >= TAIL_LIMIT.unsigned_abs()))
}

fn is_wanted(args: &TailArgs, event: &TailEvent) -> bool {
    let becomes = match event.what {
        "dispatched" => TailStatus::Dispatched,
        "dead" => TailStatus::Dead,
        _ => TailStatus::Pending,
    };
    args.status.is_none_or(|wanted| wanted == becomes)
        && args.destination.as_ref().is_none_or(|wanted| *wanted == event.destination)
}

fn line(event: &TailEvent, form: Form, colour: Colour) -> String {
    if form == Form::Ndjson {
        return serde_json::to_string(event)
            .expect("an event has string keys and writes to memory");
    }
    let TailEvent { seen_at, what, id, destination, message_type, .. } = event;
    let group = event.message_group.as_ref().map(|group| format!("  group {group}"));
    let code = event.code.as_ref().map(|code| format!("  {code}"));
    let more = [group, code].into_iter().flatten().collect::<String>();
    let line =
        plain(&format!("{seen_at}  {what:<10}  {id:>8}  {destination}  {message_type}{more}"));
    colour.by_status(what, &line)
}

/// Writes a line at once; false if nobody reads it any more.
fn write_line(line: &str) -> Result<bool, Failure> {
    let mut stdout = io::stdout();
    match writeln!(stdout, "{line}").and_then(|()| stdout.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::problem(format!("cannot write the output: {error}"))),
    }
}
