//! `outbox show`

mod receipts;
mod wire;

use std::io::{self, ErrorKind, Write};

use outbox_ops::{
    Failure, PastAction, ReplayCopy, Request, Show, Shown, ShownMessage, WireMessage,
};
use outbox_runtime::advice::Command;
use serde::Serialize;

use crate::args::{self, Which};
use crate::backend::Backend;
use crate::colour::{Colour, DIM};
use crate::exit::Exit;
use crate::output::{Output, hanging, plain, width, wrapped};

const AUDIT_IS_CUT: &str = "this history may be incomplete: see the table outbox.audit";

const COPIES_ARE_CUT: &str = "the search for a replay's unsent copies was cut, so some may be \
                              missing: list them with --replay ID";

const CONSUMERS_ARE_UNREAD: &str =
    "consumers are not shown: this login may not read the inbox, or it is locked";

/// The command's JSON.
#[derive(Serialize)]
struct ShowReport<'a> {
    #[serde(flatten)]
    shown: &'a Shown,
    wire: Vec<WireMessage>,
}

pub(crate) async fn run(
    args: &args::ShowArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let (id, message_id) = match args.which {
        Which::Id(id) => (Some(id), None),
        Which::MessageId(message_id) => (None, Some(message_id)),
    };
    let payload = args.request.payload || args.payload_only;
    let show = Show { id, message_id, payload, ..args.request.clone() };
    let backend = Backend::open(via).await?;
    let shown: Shown = backend.send(Request::Show(show.clone())).await?;
    if args.payload_only {
        return write_payload(&shown);
    }
    let wire = wire::fetch(&backend, show, &shown).await;
    // The JSON has every note, so it needs no mark on the optional ones.
    let unmarked = wire.iter().map(|it| WireMessage { is_note_optional: false, ..it.clone() });
    let report = ShowReport { shown: &shown, wire: unmarked.collect() };
    output.show(&report, || text(&shown, &wire, width(), Colour::for_stdout()))?;
    output.note_cut(shown.audit_is_cut.then_some(AUDIT_IS_CUT));
    output.note_cut(shown.copies_are_cut.then_some(COPIES_ARE_CUT));
    output.note_cut(shown.consumers_are_unread.then_some(CONSUMERS_ARE_UNREAD));
    let is_unknown = shown.messages.is_empty() && shown.consumers.is_empty();
    Ok(if is_unknown { Exit::Problem } else { Exit::Ok })
}

/// The payload as it is, without a line end that it does not have.
fn write_payload(shown: &Shown) -> Result<Exit, Failure> {
    let payload = match shown.messages.as_slice() {
        [ShownMessage { erased_at: Some(at), .. }] => {
            return Err(Failure::problem(format!("the payload was erased at {at}")));
        }
        [ShownMessage { payload: Some(payload), .. }] => payload,
        [_] => {
            return Err(Failure::problem("the message has no payload".to_owned()));
        }
        [] => return Err(Failure::problem(format!("no such message: {}", plain(&advice(shown))))),
        several => {
            let ids: Vec<_> = several.iter().map(|message| message.id.to_string()).collect();
            let ids = ids.join(", ");
            return Err(Failure::usage(format!(
                "several messages have that message id: pass one of these row ids instead: {ids}"
            )));
        }
    };

    let mut stdout = io::stdout();
    match stdout.write_all(payload.as_bytes()).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(Failure::problem(format!("cannot write the payload: {error}")))
        }
        _ => Ok(Exit::Ok),
    }
}

fn advice(shown: &Shown) -> String {
    shown.advice.clone().unwrap_or_else(|| format!("see {}", Command::new("list")))
}

fn text(shown: &Shown, wires: &[WireMessage], width: usize, colour: Colour) -> String {
    let mut parts = Vec::new();
    for message in &shown.messages {
        parts.push(of_message(message, width, colour));
        let wire = wires.iter().find(|it| it.id == message.id && !it.is_note_optional);
        parts.extend(wire.map(|it| wire::text(it, width)));
    }
    if shown.messages.is_empty() {
        let missing =
            if shown.consumers.is_empty() { "no such message" } else { "not in this outbox" };
        parts.push(hanging("", &format!("{missing}: {}", advice(shown)), width));
    }
    if !shown.consumers.is_empty() {
        parts.push(receipts::text(&shown.consumers, width));
    }
    parts.extend(shown.consumers_are_unread.then(|| hanging("", CONSUMERS_ARE_UNREAD, width)));
    if !shown.copies.is_empty() {
        let copies: Vec<_> =
            shown.copies.iter().map(|it| hanging("  ", &copy_line(it), width)).collect();
        parts.push(format!("copies that have not been sent:\n{}", copies.join("\n")));
    }
    parts.extend(shown.copies_are_cut.then(|| hanging("", COPIES_ARE_CUT, width)));
    if !shown.audit.is_empty() {
        let line = |past| hanging("  ", &audit_line(past, &shown.messages), width);
        let actions: Vec<_> = shown.audit.iter().map(line).collect();
        parts.push(format!("audit log, newest first:\n{}", actions.join("\n")));
    }
    parts.extend(shown.audit_is_cut.then(|| hanging("", AUDIT_IS_CUT, width)));
    parts.join("\n\n")
}

/// `message 12 to orders, by replay 3: dead (too_large)`
fn copy_line(copy: &ReplayCopy) -> String {
    let ReplayCopy { id, destination, status, replay_id, last_error_code } = copy;
    let replay = replay_id.map_or_default(|id| format!(", by replay {id}"));
    let code = last_error_code.as_ref().map_or_default(|code| format!(" ({code})"));
    format!("message {id} to {destination}{replay}: {status}{code}")
}

/// `TIME  reroute from orders to spare by ada (admin): wrong queue`
fn audit_line(past: &PastAction, messages: &[ShownMessage]) -> String {
    let PastAction { acted_at, actor, db_user, action, reason, names_it, ids, .. } = past;
    let what = if action == "redrive" && past.was_waiting { "send now" } else { action.as_str() };
    let may = if *names_it { "" } else { "may have been in a " };
    let is_of_the_only = match messages {
        [] => ids.len() < 2,
        [only] => ids.iter().all(|id| *id == only.id),
        _ => ids.is_empty(),
    };
    let ids: Vec<_> = ids.iter().map(i64::to_string).collect();
    let details = [
        (!is_of_the_only).then(|| format!(" of message {}", ids.join(" and "))),
        past.moved_from.as_ref().map(|from| format!(" from {from}")),
        past.sent_to.as_ref().map(|to| format!(" to {to}")),
        (!past.former_message_ids.is_empty()).then(|| " with a new message id".to_owned()),
        past.was_cancelled.then(|| " (cancelled later)".to_owned()),
    ];
    let details: String = details.into_iter().flatten().collect();
    format!("{acted_at}  {may}{what}{details} by {actor} ({db_user}): {reason}")
}

fn of_message(message: &ShownMessage, width: usize, colour: Colour) -> String {
    let mut lines = Vec::new();
    let label = |name: &str| colour.paint(DIM, &format!("{name:<15}"));
    let mut say = |name: &str, value: &str| {
        if !value.is_empty() {
            let name = label(name);
            let value = wrapped(value, width.saturating_sub(16)).join(&format!("\n{:16}", ""));
            lines.push(format!("{name} {value}"));
        }
    };
    let or_none = |text: &Option<String>| text.clone().unwrap_or_default();

    say("message", &format!("{} ({})", message.id, message.message_id));
    if let Some(first_id) = message.enqueued_as {
        say("enqueued as", &format!("{first_id}, before another transaction overtook it"));
    }
    if let Some(replay) = message.replay_id {
        say("copied by", &format!("replay {replay}"));
    }
    if let Some(original) = message.sent_as {
        say("sent as", &format!("{original}, the original's message id"));
    }

    say("destination", &message.destination);
    say("type", &message.message_type);
    say("group", &or_none(&message.message_group));
    say("correlation id", &or_none(&message.correlation_id));
    say("traceparent", &or_none(&message.traceparent));
    say("content type", &message.content_type);
    say("headers", &message.header_names.join(", "));
    match &message.erased_at {
        Some(at) => say("payload", &format!("erased at {at}, with the headers")),
        None => say("payload", &format!("{} bytes", message.payload_bytes)),
    }

    say("enqueued", &message.created_at);
    say("available", &or_none(&message.available_at));
    let since = message.attempts_since.as_ref().map_or_default(|it| format!(" since the {it}"));
    say("attempts", &format!("{}{since}", message.attempts));
    if message.lost_claims > 0 {
        say("lost claims", &message.lost_claims.to_string());
    }
    let failed = if message.was_redriven { "failed again" } else { "first failed" };
    say(failed, &or_none(&message.first_failed_at));
    say("last claim by", &or_none(&message.claimed_by));
    if message.dispatched_at.is_none() && message.dead_at.is_none() {
        say("lease until", &or_none(&message.locked_until));
    }
    say("dispatched", &or_none(&message.dispatched_at));
    say("broker's id", &or_none(&message.broker_message_id));
    say("dead since", &or_none(&message.dead_at));
    say("dead reason", &or_none(&message.dead_reason));

    let status = colour.by_status(&message.status, &message.status);
    let kind = message.pending_status.as_ref().map(|kind| format!(" ({kind})"));
    lines.insert(1, format!("{} {status}{}", label("status"), kind.unwrap_or_default()));
    lines.extend(error_and_what_to_do(message, width));

    if let Some(headers) = &message.headers {
        lines.push(format!("\nheaders:\n{}", plain(headers.get())));
    }
    if let Some(payload) = &message.payload {
        let shown: Vec<String> = payload.split('\n').map(plain).collect();
        lines.push(format!("\npayload:\n{}", shown.join("\n")));
    }
    lines.join("\n")
}

fn error_and_what_to_do(message: &ShownMessage, width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(error) = &message.last_error {
        let code = error.code.as_deref().unwrap_or("without a code");
        let text = error.text.as_deref().unwrap_or("no text");
        lines.push(String::new());
        lines.push(hanging("last error: ", &format!("{code}: {text}"), width));
        if message.status == "dispatched" {
            lines.push("  resolved: a later attempt was accepted".to_owned());
        } else {
            lines.push(hanging("  it means: ", &error.meaning, width));
            lines.push(hanging("  what to do: ", &error.advice, width));
        }
    }
    if !message.waits_for.is_empty() {
        lines.push("\nit waits for:".to_owned());
        lines.extend(message.waits_for.iter().map(|what| hanging("  ", what, width)));
    }
    if !message.next.is_empty() {
        lines.push("\nnext:".to_owned());
        lines.extend(message.next.iter().map(|command| format!("  {}", plain(command))));
    }
    lines
}
