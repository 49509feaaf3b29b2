//! `outbox purge`

use std::cell::Cell;
use std::time::{Duration, Instant};

use outbox::S3Location;
use outbox_ops::purger::{self, Purged, Purger};
use outbox_ops::{Failure, Purge, PurgePreview, PurgeReport};
use outbox_runtime::aws_access::sign_in;
use outbox_runtime::settings::{self, Role};
use outbox_runtime::{Program, SdkConfig, aws_config};
use outbox_sources::{Catalogue, UNNAMED};
use outbox_store::{Store, TimeLimits};

use crate::all_sources::AllSources;
use crate::all_sources::summary::{Judged, Summary};
use crate::args;
use crate::backend::Backend;
use crate::context::{Context, process_name};
use crate::exit::Exit;
use crate::output::{Output, messages, table};
use crate::prompt::progress_line;
use crate::source::chosen;

const NOT_DRAINED: &str =
    "some messages were locked or not reached; the next purge will delete them";

pub(crate) async fn run(args: &args::Purge, output: Output) -> Result<Exit, Failure> {
    let mut context = Context::quiet(Program::CommandLine)?;
    if chosen().is_some() {
        context = context.on_one_outbox(Role::Admin).await?;
    }
    let aws = aws_for(&context.settings.purge, args.dry_run).await?;
    if args.dry_run {
        return Box::pin(preview(context, aws.as_ref(), output)).await;
    }
    let single = || Catalogue::single(&context.settings, Role::Admin);
    let catalogue = &context.catalogue(Role::Admin).map_or_else(single, Ok)?;
    catalogue.read().await?;
    let settings = &context.settings.purge;
    let purger = Purger { catalogue, settings, aws: aws.as_ref(), run_by: &process_name() };
    let (progress, started, n_purged) = (progress_line(), Instant::now(), Cell::new(0));
    let count = |n_more: u64, _| {
        n_purged.update(|n| n + n_more);
        progress.set_message(so_far(n_purged.get(), started));
    };
    let mut ended = purger.run(TimeLimits::default(), async |_: &Store| Ok(true), count).await;
    progress.finish_and_clear();
    if !catalogue.is_single() {
        return show_sources(&purger, &ended, output);
    }
    let (report, failure) = (ended.report(UNNAMED), ended.failures.remove(UNNAMED));
    // A failure before anything was done has nothing to show.
    if failure.is_none() || report.purged + report.archived > 0 {
        output.show(&report, || text(&report, settings.retention, settings.archive.as_ref()))?;
    }
    failure.map_or(Ok(Exit::Ok), Err)
}

fn show_sources(purger: &Purger<'_>, ended: &Purged, output: Output) -> Result<Exit, Failure> {
    let listing = purger.catalogue.last();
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
    all.show(output, Some(text(&sum, purger.settings.retention, purger.settings.archive.as_ref())))
}

async fn preview(
    context: Context,
    aws: Option<&SdkConfig>,
    output: Output,
) -> Result<Exit, Failure> {
    let settings::Purge { retention, batch_size, archive, .. } = context.settings.purge.clone();
    let of = async |backend: &Backend| {
        let Backend::Database { context, store } = backend else {
            unreachable!("a purge never goes through the admin function")
        };
        let archive = purger::archive(&context.settings.purge, aws);
        let purge = Purge { store, retention, batch_size, archive: archive.as_ref(), run_by: "" };
        purge.preview().await.map_err(|error| context.store_failure(&error))
    };
    if context.catalogue(Role::Admin).is_none() {
        let preview = of(&Backend::of(context)?).await?;
        output.show(&preview, || preview_text(&preview, retention))?;
        return Ok(Exit::Ok);
    }
    let all = Summary::of(AllSources::direct(context, Role::Admin)?.each(of).await?);
    let sum = PurgePreview {
        matched: all.results().map(|it| it.matched).sum(),
        is_bounded: all.results().any(|it| it.is_bounded),
        destinations: Vec::new(),
        archive: archive.map(|location| location.to_string()),
    };
    all.show(output, Some(preview_text(&sum, retention)))
}

impl Judged for PurgePreview {}

impl Judged for PurgeReport {}

/// Set if there is an archive.
async fn aws_for(
    settings: &settings::Purge,
    is_dry_run: bool,
) -> Result<Option<SdkConfig>, Failure> {
    Ok(match settings.archive {
        // Only a purge signs requests.
        Some(_) if is_dry_run => Some(aws_config().await),
        Some(_) => Some(sign_in(Some("OUTBOX_ARCHIVE")).await?),
        None => None,
    })
}

/// `purged 20000 messages, 8000 a second`.
fn so_far(n_purged: u64, since: Instant) -> String {
    let elapsed_ms = u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX).max(1);
    let rate = n_purged.saturating_mul(1_000) / elapsed_ms;
    format!("purged {}, {rate} a second", messages(n_purged))
}

fn text(report: &PurgeReport, retention: Duration, archive: Option<&S3Location>) -> String {
    let hours = retention.as_secs() / 3_600;
    let mut lines =
        vec![format!("purged {} dispatched over {hours} h ago", messages(report.purged))];
    if let Some(archive) = archive {
        let archived = messages(report.archived);
        let n_objects = report.objects;
        lines.push(format!("archived {archived} in {n_objects} objects at {archive}"));
    } else if report.purged > 0 {
        lines.push("nothing was archived, because OUTBOX_ARCHIVE is not set".to_owned());
    }
    if !report.drained {
        lines.push(NOT_DRAINED.to_owned());
    }
    lines.join("\n")
}

/// What would go, by destination, and whether a copy would stay.
fn preview_text(preview: &PurgePreview, retention: Duration) -> String {
    let more = if preview.is_bounded { " or more" } else { "" };
    let matched = messages(preview.matched.unsigned_abs());
    let hours = retention.as_secs() / 3_600;
    let mut parts = Vec::new();
    if !preview.destinations.is_empty() {
        let rows = preview
            .destinations
            .iter()
            .map(|of| vec![of.destination.clone(), of.messages.to_string(), of.oldest_at.clone()]);
        parts.push(table(&["destination", "messages", "oldest dispatched at"], rows) + "\n");
    }
    parts.push(format!("would purge {matched}{more} dispatched over {hours} h ago"));
    parts.push(match &preview.archive {
        Some(location) => format!("would archive them at {location} first"),
        None => "would archive nothing, because OUTBOX_ARCHIVE is not set".to_owned(),
    });
    parts.join("\n")
}
