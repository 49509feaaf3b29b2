//! `outbox purge`

mod used;

use std::cell::{Cell, RefCell};
use std::time::Instant;

use outbox_ops::purge::{PurgeOutcome, PurgePreview, PurgeReport, Purger, Start};
use outbox_ops::{Failure, add_lock};
use outbox_runtime::Program;
use outbox_runtime::aws_access::sign_in;
use outbox_runtime::settings::{PurgeSettings, SourceRole};
use outbox_sources::{Catalogue, UNNAMED};
use outbox_store::TimeLimits;

use crate::all_sources::AllSources;
use crate::all_sources::summary::{Judged, Summary};
use crate::args;
use crate::backend::Backend;
use crate::context::{Context, process_name};
use crate::exit::Exit;
use crate::output::{Output, messages, plain, table};
use crate::prompt::progress_line;
use crate::source::chosen;
use crate::wake::warn;
use used::UsedTerms;

const NOT_DRAINED: &str =
    "some messages were locked or not reached; the next purge tries them again";

pub(crate) async fn run(args: &args::PurgeArgs, output: Output) -> Result<Exit, Failure> {
    let context = Context::quiet(Program::CommandLine)?;
    if args.dry_run {
        return Box::pin(preview(context, output)).await;
    }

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
        let line = plain(&format!("retrying{source}: {}", failure.message));
        progress.suspend(|| warn(Some(&line)));
    };
    let (run_by, start) = (&process_name(), Start::ByHand { only, on_retry });
    let purger = Purger { settings, aws: aws.as_ref(), run_by, start };
    let count = |n_more: u64, _| {
        n_purged.update(|n| n + n_more);
        progress.set_message(so_far(n_purged.get(), started));
    };
    let mut ended =
        purger.run(catalogue, TimeLimits::default(), async |_, _| Ok(true), count).await;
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

async fn preview(context: Context, output: Output) -> Result<Exit, Failure> {
    let settings = &context.settings.purge.clone();
    let start = Start::ByHand { only: chosen(), on_retry: &|_, _| () };
    let purger = Purger { settings, aws: None, run_by: &process_name(), start };
    let all_terms = RefCell::new(Vec::new());
    let of = async |backend: &Backend| {
        let Backend::Database { context, store } = backend else {
            unreachable!("a purge never goes through the admin function")
        };
        match purger.preview(store, backend.source()).await {
            Ok((preview, terms)) => {
                all_terms.borrow_mut().push(terms);
                Ok(preview)
            }
            Err(failure) => {
                Err(add_lock(store, failure.to_failure(|it| context.store_failure(it))).await)
            }
        }
    };

    let used = || UsedTerms::of(settings, &*all_terms.borrow(), chosen());
    if chosen().is_some() || context.catalogue(SourceRole::Admin).is_none() {
        let preview = of(&Backend::of(context.on_one_outbox(SourceRole::Admin).await?)?).await?;
        output.show(&preview, || preview_text(&preview, &used()))?;
        return Ok(Exit::Ok);
    }

    let all = Summary::of(AllSources::direct(context, SourceRole::Admin)?.each(of).await?);
    let sum = PurgePreview {
        matched: all.results().map(|it| it.matched).sum(),
        is_bounded: all.results().any(|it| it.is_bounded),
        destinations: Vec::new(),
        archive: None,
    };
    all.show(output, Some(preview_text(&sum, &used())))
}

impl Judged for PurgePreview {}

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

/// What would go, by destination, and whether a copy would stay.
fn preview_text(preview: &PurgePreview, used: &UsedTerms) -> String {
    let more = if preview.is_bounded { " or more" } else { "" };
    let matched = messages(preview.matched.unsigned_abs());
    let mut parts = Vec::new();
    if !preview.destinations.is_empty() {
        let rows = preview
            .destinations
            .iter()
            .map(|of| vec![of.destination.clone(), of.messages.to_string(), of.oldest_at.clone()]);
        parts.push(table(&["destination", "messages", "oldest dispatched at"], rows) + "\n");
    }
    parts.push(format!("would purge {matched}{more}{}", used.age));
    parts.push(match &used.archive {
        Some(location) => format!("would archive them at {location} first"),
        None => format!("would archive nothing, because {}", used.why_no_archive),
    });
    parts.extend(used.followed.map(str::to_owned));
    parts.extend(used.kept.clone());
    parts.join("\n")
}
