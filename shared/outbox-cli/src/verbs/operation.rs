//! `outbox redrive` and `outbox discard`: count, ask, do it, and report.

mod count;
mod redrive_all;
mod save;
mod summary;

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::path::Path;

use count::{at_most, count_lines, pause_note};
use indicatif::{ProgressBar, ProgressStyle};
use outbox_ops::{
    Action, Change, Cutoff, Discarded, Failure, Operation, Preview, Redriven, Request,
};
use save::SavingDiscard;
use summary::OperationSummary;
use uuid::Uuid;

use crate::args::{self, ChangeArgs, Who};
use crate::backend::Backend;
use crate::exit::Exit;
use crate::output::{Output, plain};
use crate::prompt::{ask, can_ask};
use crate::signals::catch_interruption;
use crate::wake::warn;

const OUTLASTS_RETRIES: &str =
    "a message that is retried meanwhile is still taken, unless a relay holds it or has sent it";

pub(crate) async fn redrive(
    args: args::RedriveArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let args::RedriveArgs { request, to, rate, new_dedup_id, all_sources, terms } = args;
    let operation = Operation { to, rate, new_dedup_id, ..with_terms(request, &terms) };
    if all_sources {
        check(Action::Redrive, &operation, terms.yes)?;
        return Box::pin(redrive_all::run(&operation, &terms, via, output)).await;
    }
    // An operator who types ids has looked at each message.
    let is_agreed = terms.yes || operation.selection.row_ids.is_some();
    execute(Action::Redrive, &operation, is_agreed, None, &terms.who, via, output).await
}

pub(crate) async fn discard(
    args: args::DiscardArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let args::DiscardArgs { request, save, terms } = args;
    let operation = with_terms(request, &terms);
    execute(Action::Discard, &operation, terms.yes, save.as_deref(), &terms.who, via, output).await
}

/// Completes the selection with the options that both verbs have.
fn with_terms(mut selected: Operation, terms: &ChangeArgs) -> Operation {
    selected.selection.sort_ids();
    let reason = terms.reason.clone().unwrap_or_default();
    Operation { dry_run: terms.dry_run, reason, ..selected }
}

/// Refuses wrong options, and a change that nobody can confirm.
fn check(action: Action, operation: &Operation, is_agreed: bool) -> Result<(), Failure> {
    operation.check(action).map_err(|error| Failure::usage(error.to_string()))?;
    warn(operation.selection.day_left_out().as_deref());
    if !is_agreed && !operation.dry_run && !can_ask() {
        let verb = action.name();
        return Err(Failure::usage(format!("not a terminal: pass --yes to confirm the {verb}")));
    }
    Ok(())
}

async fn execute(
    action: Action,
    operation: &Operation,
    is_agreed: bool,
    save: Option<&Path>,
    who: &Who,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    check(action, operation, is_agreed)?;
    let backend = Backend::open(via).await?;
    if let Some(path) = save {
        Box::pin(SavingDiscard { backend: &backend, discard: operation, who, path }.check())
            .await?;
    }
    let is_to_unused = match operation.to.clone() {
        Some(destination) => {
            !backend.send::<bool>(Request::KnowsDestination { destination }).await?
        }
        None => false,
    };
    let dry_run = request(action, Operation { dry_run: true, ..operation.clone() });
    // It runs only if it is awaited, so a script with --yes pays for no count, unless it saves.
    let count = backend.send::<Preview>(dry_run);
    let n_ids = backend.count_ids(&operation.selection).await?;
    let mut summary = OperationSummary::new(action, operation, n_ids, is_to_unused);
    if operation.dry_run {
        // No flag takes the count's cutoff.
        let preview = Preview { counted: None, ..count.await? };
        warn(pause_note(&preview.paused_destinations).as_deref());
        return summary.with_dry_run(&preview).show(&preview, output);
    }

    let mut agreed = operation.clone();
    let bar = if !is_agreed || save.is_some() {
        let preview = count.await?;
        agreed = operation.as_counted(&preview);
        let skipped =
            if summary.reports_claimed() { preview.skipped } else { Some(preview.erased) };
        // Without a match nobody is asked, so a message that arrives now must stay as it is.
        if preview.matched == 0 {
            return show_no_change(action, skipped, preview.expired, summary, output);
        }
        if !is_agreed && !confirm(operation.change(action), operation, &preview, is_to_unused)? {
            return Err(Failure::problem(format!("nothing was {}", action.past())));
        }
        summary = summary.after(&preview);
        if let Some(path) = save {
            catch_interruption()?;
            let saving = SavingDiscard { backend: &backend, discard: &agreed, who, path };
            let bar = progress_bar(&preview);
            let ended = Box::pin(saving.run(skipped, &bar)).await;
            bar.finish_and_clear();
            let reply = ended?;
            reply.show_file(output)?;
            return summary.with_discard(&reply.discard).show(&reply, output);
        }
        progress_bar(&preview)
    } else if io::stderr().is_terminal() && operation.selection.row_ids.is_none() {
        // Only the bar needs this count, so the command runs even if counting fails.
        count.await.map_or_else(|_| ProgressBar::hidden(), |preview| progress_bar(&preview))
    } else {
        ProgressBar::hidden()
    };
    // Until here, Ctrl-C simply ends the program. From here on it must report what was changed.
    catch_interruption()?;
    let request = request(action, agreed);
    match action {
        Action::Redrive => {
            let reply: Redriven = backend.send_as(request, who, &bar).await?;
            warn(pause_note(&reply.paused_destinations).as_deref());
            summary.with_redrive(&reply).show(&reply, output)
        }
        Action::Discard => {
            let reply: Discarded = backend.send_as(request, who, &bar).await?;
            summary.with_discard(&reply).show(&reply, output)
        }
    }
}

fn show_no_change(
    action: Action,
    skipped: Option<u64>,
    expired: u64,
    summary: OperationSummary<'_>,
    output: Output,
) -> Result<Exit, Failure> {
    let (operation, progress) = (Uuid::new_v4(), None);
    match action {
        Action::Redrive => {
            let reply = Redriven {
                redriven: 0,
                skipped,
                expired,
                operation,
                already_there: 0,
                paused_destinations: BTreeSet::new(),
                progress,
            };
            summary.with_redrive(&reply).show(&reply, output)
        }
        Action::Discard => {
            let reply = Discarded { discarded: 0, skipped, operation, progress };
            summary.with_discard(&reply).show(&reply, output)
        }
    }
}

fn request(action: Action, operation: Operation) -> Request {
    match action {
        Action::Redrive => Request::Redrive(Box::new(operation)),
        Action::Discard => Request::Discard(Box::new(operation)),
    }
}

/// It appears after the first step, so a short operation shows none.
fn progress_bar(preview: &Preview) -> ProgressBar {
    let style = ProgressStyle::with_template("{elapsed} {bar:32} {pos} of {len} messages");
    let bar = ProgressBar::new(preview.matched.unsigned_abs());
    bar.with_style(style.expect("the template is well formed"))
}

/// Shows the count, and asks whether to go on.
fn confirm(
    change: Change,
    operation: &Operation,
    preview: &Preview,
    is_to_unused: bool,
) -> Result<bool, Failure> {
    let matched = at_most(change, preview.matched.unsigned_abs());
    let question = match change {
        Change::Redrive => format!("Redrive {matched}?"),
        Change::SendNow => format!("Send {matched} now?"),
        Change::Move(_) => {
            let to = operation.to.as_deref().unwrap_or_default();
            let note =
                if is_to_unused { " (no message has used this destination yet)" } else { "" };
            format!("Move {matched} to {}{note}?", plain(to))
        }
        Change::Discard(_) => format!("Delete {matched} permanently?"),
    };
    let outlasts_retries = operation.tried && preview.counted.is_some_and(Cutoff::has_every_id);
    let mut lines = count_lines(change, preview);
    lines.extend(outlasts_retries.then(|| OUTLASTS_RETRIES.to_owned()));
    lines.extend(pause_note(&preview.paused_destinations));
    lines.push(question);
    ask(&lines.join("\n"))
}
