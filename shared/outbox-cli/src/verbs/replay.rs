//! `outbox replay`: count, ask, send, and report.

use outbox_ops::{
    CancelReplay, Failure, MAY_BE_AWS_ID, Replay, ReplayPreview, ReplaySelection, ReplayState,
    Replayed, Replays, Request, age_in_words,
};
use outbox_runtime::advice::Command;

use crate::args;
use crate::backend::Backend;
use crate::context::actor;
use crate::exit::Exit;
use crate::output::{Output, messages, plain, table, text_table};
use crate::prompt::{ask, can_ask, progress_line};
use crate::signals::catch_interruption;
use crate::wake::warn;

pub(crate) async fn run(
    args: args::ReplayArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let actor = actor(&args.who);
    let replay = args.request;
    if args.list {
        return list(&Backend::open(via).await?, output).await;
    }
    if let Some(id) = args.cancel {
        let request = Request::CancelReplay(CancelReplay { id, reason: replay.reason });
        let (replay, _): (Replayed, _) = Backend::open(via).await?.step(request, &actor).await?;
        let ended = match &replay.ended_at {
            Some(at) if replay.is_earlier => format!("replay {id} had already ended at {at}"),
            _ => outcome(&replay),
        };
        output.show(&replay, || {
            format!("{ended}\n{}\n{}", unsent_copies(&replay), dead_copies(id))
        })?;
        return Ok(if replay.is_earlier { Exit::Problem } else { Exit::Ok });
    }
    if let Some(id) = args.resume {
        return finish(&Backend::open(via).await?, id, replay.rate, 0, &actor, output).await;
    }
    start(&replay, args.yes, &actor, via, output).await
}

async fn start(
    replay: &Replay,
    is_agreed: bool,
    actor: &str,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    replay.check().map_err(|error| Failure::usage(error.to_string()))?;
    if !is_agreed && !replay.dry_run && !can_ask() {
        return Err(Failure::usage("not a terminal: pass --yes to confirm the replay"));
    }
    let backend = Backend::open(via).await?;
    let replay = &backend.in_own_archive(replay).await?;
    if replay.dry_run {
        let preview = count(&backend, replay, actor).await?;
        output.show(&preview, || preview_text(&preview))?;
        let unfinished = preview.earlier.as_ref().filter(|earlier| !earlier.has_ended());
        let n_matched = preview.matched + unfinished.map_or(0, |earlier| earlier.replayed);
        let n_ids = backend.count_ids(&preview.selection.messages).await?;
        let is_whole = has_every_id(&preview.selection, n_ids, n_matched) && preview.matched > 0;
        return Ok(if is_whole { Exit::Ok } else { Exit::Problem });
    }
    let mut agreed = replay.clone();
    if is_agreed {
        // A dry run's first step has the notes, and counts nothing yet.
        let first_step = Request::Replay(Replay { dry_run: true, ..replay.clone() }.into());
        let (preview, _): (ReplayPreview, _) = backend.step(first_step, actor).await?;
        warn(Some(&format!("selected: {}", selected(&preview.selection))));
        for note in preview.notes {
            warn(Some(&note));
        }
    } else {
        let preview = count(&backend, replay, actor).await?;
        let is_repeat = preview.earlier.as_ref().is_some_and(Replayed::has_ended);
        if !is_repeat && !ask(&format!("{}\nSend them?", preview_text(&preview)))? {
            return Err(Failure::problem("nothing was replayed"));
        }
        agreed.counted = Some(preview);
    }

    let started = Box::pin(backend.start_replay(&agreed, actor)).await?;
    let id = started.id;
    if !started.has_ended() {
        let begins = if started.is_earlier {
            format!("replay {id} goes on after {}", messages(started.replayed))
        } else {
            format!("replay {id} has started")
        };
        warn(Some(&format!("{begins}. If it is interrupted, run the same command again")));
    }
    let n_counted = agreed.counted.map_or(0, |preview| preview.matched);
    let exit = finish(&backend, id, replay.rate, n_counted, actor, output).await?;
    warn(started.table_left_out().as_deref());
    Ok(if started.lacks_table { Exit::Problem } else { exit })
}

async fn count(backend: &Backend, replay: &Replay, actor: &str) -> Result<ReplayPreview, Failure> {
    let progress = progress_line();
    let show = |so_far: &ReplayPreview| {
        progress.set_message(format!("counting: {} so far", messages(so_far.matched)));
    };
    Box::pin(backend.preview_replay(replay, actor, &show)).await
}

/// `n_counted` is how many messages the operator has agreed to, or 0 without a count.
async fn finish(
    backend: &Backend,
    id: i64,
    rate: Option<u32>,
    n_counted: u64,
    actor: &str,
    output: Output,
) -> Result<Exit, Failure> {
    catch_interruption()?;
    let progress = progress_line();
    let has_warned = std::cell::Cell::new(false);
    let show = |replay: &Replayed| {
        let waits = replay.waits_for.map(|n_unsent| {
            let status = Command::new("status");
            format!("waiting for the relay to send {n_unsent} copies; see {status}")
        });
        // A log shows no progress line, so it gets this once.
        if progress.is_hidden() && waits.is_some() && !has_warned.replace(true) {
            warn(waits.as_deref());
        }
        let waits = waits.map_or_default(|waits| format!(", {waits}"));
        progress.set_message(format!("replayed {}{waits}", messages(replay.replayed)));
    };

    let replay = Box::pin(backend.finish_replay(id, rate, actor, &show)).await;
    progress.finish_and_clear();
    let replay = replay?;

    let is_finished = replay.state == ReplayState::Finished;
    let lacks_counted = is_finished && !replay.is_earlier && replay.replayed < n_counted;
    output.show(&replay, || {
        if lacks_counted { fewer_than_counted(&replay, n_counted) } else { outcome(&replay) }
    })?;
    for note in &replay.notes {
        warn(Some(note));
    }

    let n_ids = backend.count_ids(&replay.selection.messages).await?;
    let is_done = is_finished
        && has_every_id(&replay.selection, n_ids, replay.replayed.max(n_counted))
        && replay.replayed >= n_ids.max(1);
    Ok(if is_done { Exit::Ok } else { Exit::Problem })
}

/// Warns if some of the given ids matched nothing, or the message id.
fn has_every_id(selection: &ReplaySelection, n_ids: u64, n_matched: u64) -> bool {
    if n_matched == 0 && selection.messages.message_id.is_some() {
        warn(Some(MAY_BE_AWS_ID));
    }
    let n_unmatched = n_ids.saturating_sub(n_matched);
    if n_unmatched > 0 {
        warn(Some(&format!(
            "{n_unmatched} of the ids matched no sent message. A replay leaves out copies and \
             erased messages, and purged ones need --archive"
        )));
    }
    n_unmatched == 0
}

fn outcome(replay: &Replayed) -> String {
    let Replayed { id, replayed, ended_at, .. } = replay;
    let (count, ended_at) = (messages(*replayed), ended_at.as_deref().unwrap_or_default());
    let again = "Nothing was done now. To start it anew, add --again to its command.";
    match (replay.state, replay.is_earlier) {
        (ReplayState::Cancelled, true) => {
            format!("replay {id} was cancelled at {ended_at}, after {count}. {again}")
        }
        (ReplayState::Cancelled, false) => format!("replay {id} was cancelled after {count}"),
        (_, true) => format!("replay {id} finished at {ended_at}, with {count}. {again}"),
        _ if *replayed == 0 => format!("replay {id} found no dispatched message that matches"),
        _ => format!("replay {id} is finished: it handed {count} to the relay"),
    }
}

fn fewer_than_counted(Replayed { id, replayed, .. }: &Replayed, n_counted: u64) -> String {
    format!(
        "replay {id} is finished: it handed {replayed} of the {n_counted} counted messages to the \
         relay. The others may have been purged or erased since the count"
    )
}

/// The relay still sends the copies of a replay that has ended.
fn unsent_copies(replay: &Replayed) -> String {
    let discard = Command::new("discard").flag("pending").flag("tried");
    let discard = discard.option("replay", replay.id).because("replay cancelled");
    match replay.unsent_copies {
        Some(0) => "none of its copies still waits".to_owned(),
        Some(1) => format!("1 copy still waits, and will be sent. To delete it:\n  {discard}"),
        Some(n) => format!("{n} copies still wait, and will be sent. To delete them:\n  {discard}"),
        None => "could not count its copies: those that still wait will be sent".to_owned(),
    }
}

/// Dead copies don't count as waiting, but a later redrive would send them.
fn dead_copies(id: i64) -> String {
    let list = Command::new("list").option("replay", id).option("status", "dead");
    format!("a later redrive would send any copies that are dead. To list them:\n  {list}")
}

fn preview_text(preview: &ReplayPreview) -> String {
    let mut parts = Vec::new();
    if preview.matched > 0 {
        let rows = preview.destinations.iter().map(|(name, n)| vec![name.clone(), n.to_string()]);
        parts.push(table(&["destination", "messages"], rows) + "\n");
    }

    let seconds = u32::try_from(preview.matched.div_ceil(preview.rate.into())).unwrap_or(u32::MAX);
    parts.push(format!("selected: {}", selected(&preview.selection)));
    parts.push(match preview.matched {
        0 => "no dispatched message matches".to_owned(),
        matched => format!(
            "would replay {}, which takes at least {} at {} a second",
            messages(matched),
            age_in_words(seconds.into()),
            preview.rate
        ),
    });

    parts.extend(preview.earlier.as_ref().map(|earlier| {
        let Replayed { id, replayed, started_at, .. } = earlier;
        let does =
            if earlier.has_ended() { "It runs again only with --again" } else { "It would go on" };
        format!(
            "The same replay, {id}, was started at {started_at} and has sent {replayed}. {does}."
        )
    }));
    parts.extend(preview.notes.iter().map(|note| plain(note)));
    parts.join("\n")
}

/// `destination orders, enqueued since 2026-11-30T18:00:00.000Z, ..., ids new`
fn selected(selection: &ReplaySelection) -> String {
    let own = [
        ("archive", selection.archive.clone()),
        ("with", selection.other_outboxes.then(|| "other outboxes".to_owned())),
        ("to", selection.to.clone()),
        ("ids", selection.ids.map(|ids| format!("{ids:?}").to_lowercase())),
    ];

    let parts = selection.messages.in_words().into_iter().chain(own);
    let given = parts.filter_map(|(name, value)| Some(format!("{name} {}", value?)));
    plain(&given.collect::<Vec<_>>().join(", "))
}

async fn list(backend: &Backend, output: Output) -> Result<Exit, Failure> {
    let list: Replays = backend.send(Request::Replays).await?;
    output.show_list(&list, &list.replays, || {
        if list.replays.is_empty() {
            return "no replay has been started".to_owned();
        }
        let row = |replay: &Replayed| {
            vec![
                replay.id.to_string(),
                format!("{:?}", replay.state).to_lowercase(),
                replay.replayed.to_string(),
                replay.started_at.clone(),
                replay.reason.clone(),
                selected(&replay.selection),
            ]
        };
        let header = ["id", "state", "messages", "started at", "reason", "selection"];
        text_table(&header, list.replays.iter().map(row))
    })?;
    warn(list.is_cut.then_some("older replays are left out; outbox.audit has all of them"));
    Ok(Exit::Ok)
}
