//! What `outbox redrive` and `outbox discard` have in common: look, ask, do, tell.

use std::io::{self, IsTerminal, Write};

use indicatif::{ProgressBar, ProgressStyle};
use outbox_admin::{
    Action, Command, Discarded, FullCommand, Operation, Preview, Reach, Redriven, Reply,
    age_in_words,
};
use outbox_store::PendingCount;
use serde_json::json;

use crate::args::{Selected, Who};
use crate::backend::Backend;
use crate::exit::{Exit, Failure};
use crate::output::{Output, messages, plain, table};
use crate::status::dead_by_code;

/// What is selected, with nothing said yet about what to do.
pub(crate) fn of(selected: Selected) -> (Operation, Reach) {
    let Selected { mut ids, destination, code, group, dead_before, dead_after, all, .. } = selected;
    // An id that is given twice is one message, and counts as one.
    ids.sort_unstable();
    ids.dedup();
    let message_group = group;
    let mut reach = Reach::default();
    (reach.pending, reach.tried) = (selected.pending, selected.tried);
    let selected = Operation { ids, destination, code, message_group, ..Operation::default() };
    (Operation { dead_before, dead_after, all, ..selected }, reach)
}

pub(crate) async fn carry_out(
    action: Action,
    operation: Operation,
    reach: Reach,
    is_agreed: bool,
    who: &Who,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    operation.check_with(action, &reach).map_err(|error| Failure::usage(error.to_string()))?;
    let is_agreed = is_agreed || operation.dry_run;
    if !is_agreed && !can_ask() {
        let verb = action.name();
        return Err(Failure::usage(format!("not a terminal: pass --yes to confirm the {verb}")));
    }

    let backend = Backend::open(via).await?;
    let to_unused = match &reach.to {
        Some(to) => {
            let request = json!({ "command": "knows_destination", "destination": to });
            !backend.look_up::<bool>(request).await?
        }
        None => false,
    };
    let mut n_expected = None;
    if !is_agreed {
        let (preview, pending) = preview(&backend, action, &operation, &reach, who).await?;
        if !agrees(action, &preview, &pending, reach.to.as_deref(), to_unused)? {
            return Err(Failure::problem(format!("nothing was {}", action.past())));
        }
        n_expected = Some(n_matched(&preview));
    } else if io::stderr().is_terminal() && !operation.dry_run && operation.ids.is_empty() {
        // Only the bar needs this count, so the command runs even if counting fails.
        let counted = preview(&backend, action, &operation, &reach, who).await;
        n_expected = counted.ok().map(|(preview, _)| n_matched(&preview));
    }
    let n_ids = operation.ids.len() as u64;
    let (is_pending, to) = (reach.pending, reach.to.clone());
    let takes_pending = matches!(action, Action::Discard) || to.is_some();
    let bar = n_expected.map_or_else(ProgressBar::hidden, progress_bar);
    let reply = backend.execute(command(action, operation, reach), who, &bar).await?;
    let (n_messages, n_skipped, n_already_there, text) = match &reply.reply {
        Reply::Redriven(Redriven { redriven, skipped, .. }) => {
            let n_redriven = messages(*redriven);
            let text = match &to {
                Some(to) => format!("moved {n_redriven} to {}", plain(to)),
                None => format!("redrove {n_redriven}"),
            };
            (*redriven, *skipped, reply.already_there, text)
        }
        Reply::Discarded(Discarded { discarded, skipped, .. }) => {
            (*discarded, *skipped, 0, format!("discarded {}", messages(*discarded)))
        }
        Reply::Preview(preview) => (n_matched(preview), Some(0), 0, shown(preview, &reply.pending)),
        _ => unreachable!("the reply to a redrive or a discard"),
    };
    let n_told = n_messages + n_already_there;
    let n_others = n_skipped.map_or(0, |n_skipped| n_ids.saturating_sub(n_told + n_skipped));
    let is_complete = n_messages > 0 && n_skipped == Some(0) && n_others + n_already_there == 0;
    output.show(&reply, || {
        let mut said = vec![text];
        if n_already_there > 0 {
            let stay = messages(n_already_there);
            let to = plain(&to.unwrap_or_default());
            said.push(format!("did not move {stay}: {to} already has the same message ids"));
        }
        if to_unused && n_messages > 0 {
            said.push("no message had this destination before: check its name".to_owned());
        }
        said.extend(remarks(n_told, n_skipped, n_others, is_pending));
        let is_unmatched = n_others > 0 || (n_told == 0 && n_skipped == Some(0));
        if is_unmatched && takes_pending && !is_pending {
            said.push("to select messages that are still waiting, add --pending".to_owned());
        }
        said.join("\n")
    })?;
    Ok(if is_complete { Exit::Ok } else { Exit::Problem })
}

fn command(action: Action, operation: Operation, reach: Reach) -> FullCommand {
    let command = match action {
        Action::Redrive => Command::Redrive(operation),
        Action::Discard => Command::Discard(operation),
    };
    FullCommand::new(command, reach)
}

async fn preview(
    backend: &Backend,
    action: Action,
    operation: &Operation,
    reach: &Reach,
    who: &Who,
) -> Result<(Preview, Vec<PendingCount>), Failure> {
    let dry_run = command(action, Operation { dry_run: true, ..operation.clone() }, reach.clone());
    let full = backend.execute(dry_run, who, &ProgressBar::hidden()).await?;
    let Reply::Preview(preview) = full.reply else { unreachable!("the reply to a dry run") };
    Ok((preview, full.pending))
}

/// It appears after the first step, so a short operation shows none.
fn progress_bar(n_messages: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{elapsed} {bar:32} {pos} of {len} messages");
    ProgressBar::new(n_messages).with_style(style.expect("the template is well formed"))
}

/// What a person should know besides.
fn remarks(
    n_messages: u64,
    n_skipped: Option<u64>,
    n_others: u64,
    is_pending: bool,
) -> Vec<String> {
    let mut remarks = Vec::new();
    let state = if is_pending { "pending" } else { "dead" };
    if n_messages == 0 && n_skipped == Some(0) && n_others == 0 {
        remarks.push(format!("no {state} message matches: see outbox list --status {state}"));
    }
    match n_skipped {
        Some(0) => (),
        Some(n_skipped) if is_pending => {
            let skipped = messages(n_skipped);
            remarks.push(format!(
                "skipped {skipped} (claimed, already attempted, or behind such a message in a \
                 group): wait for the claims to end, then pass --tried"
            ));
        }
        Some(n_skipped) => {
            let skipped = messages(n_skipped);
            remarks.push(format!("skipped {skipped} locked by another transaction: try again"));
        }
        None => remarks.push(
            "could not count the skipped messages: outbox status shows what is left".to_owned(),
        ),
    }
    if n_others > 0 {
        remarks.push(format!("{n_others} of the ids matched no {state} message"));
    }
    remarks
}

fn n_matched(preview: &Preview) -> u64 {
    preview.matched.unsigned_abs()
}

/// What is selected, and how many messages that is.
fn shown(preview: &Preview, pending: &[PendingCount]) -> String {
    let would_be = format!("dry run: would affect {}", messages(n_matched(preview)));
    if preview.matched == 0 { would_be } else { selected(preview, pending) + "\n" + &would_be }
}

/// The dead messages by destination and code, or the pending ones by destination.
fn selected(preview: &Preview, pending: &[PendingCount]) -> String {
    if pending.is_empty() {
        return dead_by_code(&preview.dead_letters);
    }
    let rows = pending.iter().map(|of| {
        vec![of.destination.clone(), of.messages.to_string(), age_in_words(of.oldest_seconds)]
    });
    table(&["pending", "messages", "oldest"], rows)
}

/// Whether there is a terminal to ask at.
pub(crate) fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

fn agrees(
    action: Action,
    preview: &Preview,
    pending: &[PendingCount],
    to: Option<&str>,
    to_unused: bool,
) -> Result<bool, Failure> {
    if preview.matched == 0 {
        return Ok(true);
    }
    let matched = messages(n_matched(preview));
    let question = match (action, to) {
        (Action::Redrive, None) => format!("Redrive {matched}?"),
        (Action::Redrive, Some(to)) => {
            let note = if to_unused { " (no message has used this destination yet)" } else { "" };
            format!("Move {matched} to {}{note}?", plain(to))
        }
        (Action::Discard, _) => format!("Delete {matched} permanently?"),
    };
    ask(&format!("{}\n{question}", selected(preview, pending)))
}

/// Asks on the terminal; what is not a yes is a no.
pub(crate) fn ask(question: &str) -> Result<bool, Failure> {
    let cannot_ask = |error| Failure::problem(format!("cannot ask for confirmation: {error}"));
    let mut answer = String::new();
    write!(io::stderr(), "{question} [y/N] ").map_err(cannot_ask)?;
    io::stdin().read_line(&mut answer).map_err(cannot_ask)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}
