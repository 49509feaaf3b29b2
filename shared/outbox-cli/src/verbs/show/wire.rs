//! The part of `outbox show` that says what AWS gets, and who receives it.

use outbox_ops::{ReceiverCheck, Request, Show, Shown, WireForm, WireMessage};

use crate::backend::Backend;
use crate::output::{hanging, plain};

const HIDDEN_HEADER: &str = "(pass --headers)";

/// A failure becomes a note, so that the rest of `show` still works.
pub(super) async fn fetch(backend: &Backend, show: Show, shown: &Shown) -> Vec<WireMessage> {
    if shown.messages.is_empty() {
        return Vec::new();
    }
    let fetched = match backend {
        Backend::Database { context, store } => {
            let check = ReceiverCheck::default();
            let wire = Box::pin(check.wire(&show, store, &context.settings.relay.destinations));
            wire.await.map_err(|error| context.failure(error))
        }
        Backend::Function(_) => backend.send(Request::Wire(show)).await,
    };
    fetched.unwrap_or_else(|failure| {
        shown.messages.iter().map(|it| WireMessage::unavailable(it.id, &failure.message)).collect()
    })
}

pub(super) fn text(wire: &WireMessage, width: usize) -> String {
    let Some(form) = &wire.form else {
        return hanging(
            "can't show what AWS gets: ",
            wire.note.as_deref().unwrap_or_default(),
            width,
        );
    };
    let mut lines = form_lines(form, width);
    if let Some(received_by) = &wire.received_by {
        lines.push(format!("\nwho would receive it: {}", plain(received_by)));
    }
    let answers = wire.receivers.iter().map(|it| format!("{}: {}", it.name, it.verdict));
    let remarks = wire.advice.iter().chain(&wire.note).cloned();
    lines.extend(answers.chain(remarks).map(|line| hanging("  ", &line, width)));
    lines.join("\n")
}

fn form_lines(form: &WireForm, width: usize) -> Vec<String> {
    let line = |name: &str, value: &str| hanging(&format!("  {:<14}", plain(name)), value, width);
    let mut lines = vec![format!("on the wire, with today's settings ({} bytes):", form.bytes)];
    for (name, value) in &form.fields {
        lines.push(line(name, value.as_deref().unwrap_or(HIDDEN_HEADER)));
    }
    for attribute in &form.attributes {
        let value = attribute.value.as_deref().unwrap_or(HIDDEN_HEADER);
        let text = format!("{} ({}): {value}", attribute.name, attribute.data_type);
        lines.push(line("attribute", &text));
    }
    let name = if form.fields.contains_key("detail-type") { "detail" } else { "body" };
    match &form.body {
        _ if form.body_is_payload => lines.push(line(name, "the payload, byte for byte")),
        None => lines.push(line(name, "(pass --payload and --headers)")),
        // It is never wrapped, so that it can be copied.
        Some(body) => {
            lines.push(format!("  {name}:"));
            lines.extend(body.split('\n').map(plain));
        }
    }
    lines
}
