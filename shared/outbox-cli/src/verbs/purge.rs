//! `outbox purge`

mod preview;
mod used;

use std::cell::Cell;
use std::io::{self, IsTerminal};
use std::time::Instant;

use outbox_ops::Failure;
use outbox_ops::purge::{PurgeOutcome, PurgeReport, Purger, Start};
use outbox_runtime::Program;
use outbox_runtime::aws_access::sign_in;
use outbox_runtime::settings::{PurgeSettings, SourceRole};
use outbox_sources::{Catalogue, Outbox, UNNAMED};
use outbox_store::{Store, TimeLimits};

use crate::all_sources::summary::{Judged, Summary};
use crate::args;
use crate::context::{Context, process_name};
use crate::exit::Exit;
use crate::output::{Output, messages};
use crate::prompt::{ask, can_ask, progress_line};
use crate::source::chosen;
use crate::wake::warn;
use preview::Preview;
use used::UsedTerms;

const NOT_DRAINED: &str =
    "some messages were locked or not reached; the next purge tries them again";

pub(crate) async fn run(args: &args::PurgeArgs, output: Output) -> Result<Exit, Failure> {
    let context = Context::quiet(Program::CommandLine)?;
    if args.dry_run {
        return Box::pin(Preview::count(context)).await?.show(output);
    }
    // Schedules run this command, so it needs no --yes if standard input is not a terminal.
    if args.yes || !io::stdin().is_terminal() {
        return Box::pin(purge(&context, None, output)).await;
    }
    if !can_ask() {
        return Err(Failure::usage(
            "standard error is not a terminal: pass --yes to confirm the purge",
        ));
    }

    let preview = Box::pin(Preview::count(context.clone())).await?;
    if preview.has_no_outbox() {
        return preview.show(output);
    }
    // It also asks after a count of zero, because a purge records its archive in the outbox.
    if !ask(&format!("{}\nPurge them?", preview.text()))? {
        return Err(Failure::problem("nothing was purged"));
    }
    Box::pin(purge(&context, Some(&preview), output)).await
}

/// With a `confirmed` preview, it deletes only what that has shown.
async fn purge(
    context: &Context,
    confirmed: Option<&Preview>,
    output: Output,
) -> Result<Exit, Failure> {
    let only = chosen();
    let catalogue = &match (context.catalogue(SourceRole::Admin), only) {
        (Some(catalogue), _) => catalogue,
        (None, None) => Catalogue::single(&context.settings, SourceRole::Admin, None)?,
        (None, Some(_)) => return Err(Failure::no_sources()),
    };
    let settings = &context.settings.purge;
    let aws = match settings.archive {
        Some(_) => Some(sign_in(Some("OUTBOX_ARCHIVE")).await?),
        None => None,
    };

    let listing = catalogue.read().await?;
    if let Some(name) = only {
        listing.find(name)?;
    }

    let (progress, started, n_purged) = (progress_line(), Instant::now(), Cell::new(0));
    let on_retry = &|source: Option<&str>, failure: &Failure| {
        let source = source.map_or_default(|name| format!(" for {name}"));
        let line = format!("retrying{source}: {}", failure.message);
        progress.suspend(|| warn(Some(&line)));
    };
    let counted_at = confirmed.map(|it| it.counted_at);
    let (run_by, start) = (&process_name(), Start::ByHand { only, counted_at, on_retry });
    let purger = Purger { settings, aws: aws.as_ref(), run_by, start };
    let count = |n_more: u64, _| {
        n_purged.update(|n| n + n_more);
        progress.set_message(so_far(n_purged.get(), started));
    };
    let is_due = async |outbox: &Outbox, store: &Store| match confirmed {
        Some(preview) => Box::pin(preview.check(&purger, outbox, store)).await.map(|()| true),
        None => Ok(true),
    };
    let mut ended = purger.run(catalogue, TimeLimits::default(), is_due, count).await;
    progress.finish_and_clear();

    if !catalogue.is_single() && only.is_none() {
        return show_sources(catalogue, settings, &ended, output);
    }

    let name = only.unwrap_or(UNNAMED);
    let (report, failure) = (ended.report(name), ended.failures.remove(name));
    // A failure before anything was done has nothing to show.
    if failure.is_none() || report.purged + report.archived > 0 {
        output.show(&report, || {
            text(&report, &UsedTerms::of(settings, ended.terms.values(), only))
        })?;
    }
    failure.map_or(Ok(Exit::Ok), Err)
}

fn show_sources(
    catalogue: &Catalogue,
    settings: &PurgeSettings,
    ended: &PurgeOutcome,
    output: Output,
) -> Result<Exit, Failure> {
    let listing = catalogue.last();
    let result = |name: &String| {
        listing.find(name)?;
        let report = ended.report(name);
        ended
            .failures
            .get(name)
            .map_or(Ok(report), |it| Err(it.clone().and(&report.before_failure())))
    };
    let names = listing.outboxes.keys().chain(listing.broken.keys());
    let all = Summary::of(names.map(|name| (name.clone(), result(name))).collect());
    let sum = PurgeReport { drained: all.results().all(|it| it.drained), ..ended.sum() };
    all.show(output, Some(text(&sum, &UsedTerms::of(settings, ended.terms.values(), None))))
}

impl Judged for PurgeReport {}

/// `purged 20000 messages, 8000 a second`.
fn so_far(n_purged: u64, since: Instant) -> String {
    let elapsed_ms = u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX).max(1);
    let rate = n_purged.saturating_mul(1_000) / elapsed_ms;
    format!("purged {}, {rate} a second", messages(n_purged))
}

fn text(report: &PurgeReport, used: &UsedTerms) -> String {
    let mut lines = vec![format!("purged {}{}", messages(report.purged), used.age)];
    if let Some(archive) = &used.archive {
        let archived = messages(report.archived);
        let n_objects = report.objects;
        let plural = if n_objects == 1 { "" } else { "s" };
        lines.push(format!("archived {archived} in {n_objects} object{plural} at {archive}"));
    } else if report.purged > 0 {
        lines.push(format!("nothing was archived, because {}", used.why_no_archive));
    }
    lines.extend(used.followed.map(str::to_owned));
    lines.extend(used.kept.clone());
    if !report.drained {
        lines.push(NOT_DRAINED.to_owned());
    }
    lines.join("\n")
}
