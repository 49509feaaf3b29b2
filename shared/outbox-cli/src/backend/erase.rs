//! Runs an erasure to its end: the database step by step, then the large bodies, then the archives.
//!
//! A dry run takes the same path, and only leaves out the changes.

mod archives;
mod bodies;
mod findings;
mod job;
mod place;

use std::collections::HashSet;
use std::time::Duration;

use outbox_ops::{
    AfterStep, ContinueErase, Erase, Erased, ErasureEnd, ErasureState, ErasureStep, Failure,
    Handover, Request,
};
use outbox_runtime::aws_access::sign_in;
use outbox_sources::wake::DEFAULT_SOURCE;
use outbox_store::{Identity, PlacesInS3};
use tokio::time::sleep;

use super::Backend;
use crate::archive::{ReadAhead, is_among, is_own, location, own_location, typed_location};
use crate::output::messages;
use crate::signals::unless_interrupted;
use archives::ArchiveEraser;
use bodies::BodyEraser;
use findings::Findings;
use job::ErasureJob;
use place::ErasurePlace;

impl Backend {
    /// Erases, or counts in a dry run. `show` gets a line of progress.
    pub(crate) async fn erase(
        &self,
        typed: &Erase,
        actor: &str,
        show: &dyn Fn(String),
    ) -> Result<Erased, Failure> {
        let mut erase = self.with_own_places(typed)?;
        if !erase.dry_run && erase.selection.destination.is_some() {
            // A mistyped destination must leave no trace, and only a count can search the archive
            // for it.
            erase.check().map_err(|error| Failure::usage(error.to_string()))?;
            let count = Erase { dry_run: true, ..erase.clone() };
            let first_step = self.erase_step(Request::Erase(count.clone().into()), actor);
            if first_step.await?.state.is_destination_unknown {
                let counted = Box::pin(self.run_erasure(typed, count, actor, show)).await?;
                erase.is_destination_archived = Some(!counted.is_destination_unknown);
            }
        }

        let is_unchecked = erase.is_destination_archived == Some(false);
        let ErasureState { mut erased, is_destination_unknown, .. } =
            Box::pin(self.run_erasure(typed, erase, actor, show)).await?;
        if is_unchecked || is_destination_unknown {
            let note = "the database doesn't know this destination: check its spelling";
            erased.notes.push(note.to_owned());
        }
        erased.note_if_nothing_matches();
        Ok(erased)
    }

    /// Adds the places in the operator's settings.
    fn with_own_places(&self, typed: &Erase) -> Result<Erase, Failure> {
        let mut erase = Erase { is_destination_archived: None, ..typed.clone() };
        if let Self::Database { context, .. } = self {
            let settings = &context.settings;
            erase.archives.extend(settings.purge.archive.iter().map(ToString::to_string));
            let destinations = settings.relay.destinations.iter();
            let claim_checks = destinations.filter_map(|it| it.claim_check.as_ref());
            erase.bodies.extend(claim_checks.map(|it| it.location.to_string()));
        }
        for address in erase.archives.iter_mut().chain(&mut erase.bodies) {
            *address = own_location(address, self.source())?.to_string();
        }
        Ok(erase)
    }

    async fn run_erasure(
        &self,
        typed: &Erase,
        erase: Erase,
        actor: &str,
        show: &dyn Fn(String),
    ) -> Result<ErasureState, Failure> {
        let mut body_names = HashSet::new();
        let mut step = self.erase_step(Request::Erase(erase.clone().into()), actor).await?;
        let (handed_over, Handover { identity, uploads, unused_archives }) = loop {
            let ErasureStep { state, next, .. } = step;
            show(format!("searching the table: {} so far", messages(state.erased.erased)));
            body_names.extend(step.body_names);
            let (position, wait_ms) = match next {
                AfterStep::Search { position, wait_ms } => (position, wait_ms),
                AfterStep::Handover(handover) => break (state, *handover),
            };
            sleep(Duration::from_millis(wait_ms)).await;
            let next = ContinueErase { erase: erase.clone(), state: state.clone(), position };
            let answered = self.erase_step(Request::ContinueErase(next.into()), actor).await;
            step = answered.map_err(|failure| with_how_to_go_on(failure, &erase, &state.erased))?;
        };

        let mut state = handed_over.clone();
        let has_places = state.erased.has_places();
        if erase.other_outboxes && !has_places {
            let problem =
                "other outboxes' places are unknown: name them with --archive or --bodies";
            state.erased.left.push(problem.to_owned());
        }
        if has_places && !erase.skip_s3 {
            let job = ErasureJob {
                backend: self,
                typed,
                erase: &erase,
                state: &handed_over,
                actor,
                identity,
                uploads,
                unused_archives,
                sought: erase.sought(&handed_over),
            };
            let done =
                unless_interrupted(Box::pin(erase_in_s3(&job, &body_names, &mut state, show)));
            done.await
                .map_err(|failure| with_how_to_go_on(failure, &erase, &handed_over.erased))?;
        }
        let has_searched_all = state.erased.in_s3.as_ref().is_some_and(|in_s3| in_s3.n_left == 0);
        if state.is_destination_unknown && has_searched_all {
            return Err(Failure::usage(erase.unknown_destination().to_string()));
        }
        Ok(state)
    }

    async fn erase_step(&self, request: Request, actor: &str) -> Result<ErasureStep, Failure> {
        Ok(Box::pin(unless_interrupted(self.step(request, actor))).await?.0)
    }
}

/// The options that replace its ages, which would select other messages in a later run.
pub(crate) fn fixed_times(erase: &Erase, erased: &Erased) -> Option<String> {
    let given = &erase.selection;
    let ends = [("since", given.since, erased.since), ("until", given.until, erased.until)];
    let ages = ends.into_iter().filter(|(_, given, fixed)| given != fixed);
    let options: Vec<_> =
        ages.filter_map(|(name, _, fixed)| Some(format!("--{name} {}", fixed?))).collect();
    (!options.is_empty()).then(|| options.join(" "))
}

fn with_how_to_go_on(failure: Failure, erase: &Erase, so_far: &Erased) -> Failure {
    if erase.dry_run {
        return failure;
    }
    failure.and(&format!(
        "erased at least {} before that; run the same command again to finish{}",
        messages(so_far.erased),
        fixed_times(erase, so_far).map_or_default(|it| format!(", with {it}"))
    ))
}

async fn erase_in_s3(
    job: &ErasureJob<'_>,
    body_names: &HashSet<String>,
    state: &mut ErasureState,
    show: &dyn Fn(String),
) -> Result<(), Failure> {
    let (source, identity, erased) = (job.backend.source(), &job.identity, &mut state.erased);
    let recorded = recorded_places(identity);
    let new_archives = leading_elsewhere(&job.typed.archives, &recorded, source)?;
    let new_bodies = leading_elsewhere(&job.typed.bodies, &recorded, source)?;
    // A source's name was appended to each typed address. But the operator may have meant a folder
    // with an earlier name.
    add_places(&mut erased.archives, &new_archives);
    add_places(&mut erased.bodies, &new_bodies);
    let own_bodies = own_places_of_bodies(&erased.bodies, identity, source);
    add_places(&mut erased.bodies, &own_bodies);
    let confirmed = confirmed_places(job)?;

    let mut findings = Findings::default();
    if !job.wait_for_uploads().await? {
        findings.leave("a purge may still be writing to the archive: erase again in two minutes");
    }
    match sign_in(Some("S3")).await {
        Err(Failure { message, .. }) => {
            let places = [&erased.archives[..], &erased.bodies].concat().join(", ");
            findings.leave(format!("cannot search {places}: {message}"));
        }
        Ok(aws) => {
            let places =
                ErasurePlace::open_all(&aws, "--bodies", &erased.bodies, &confirmed.bodies)?;
            let mut bodies = BodyEraser::new(job, body_names, &own_bodies);
            for place in &places {
                show(format!("searching {}", place.location()));
                bodies.search(place, &mut findings).await?;
            }
            let mut existing = Vec::new();
            let archives =
                ErasurePlace::open_all(&aws, "--archive", &erased.archives, &confirmed.archives)?;
            for archive in &archives {
                let of_archive = ArchiveEraser {
                    job,
                    archive,
                    bodies: &mut bodies,
                    findings: &mut findings,
                    reader: ReadAhead::default(),
                };
                if of_archive.search(show).await {
                    existing.push(archive.location().to_string());
                }
            }
            for address in leading_elsewhere(&new_archives, &existing, source)? {
                findings.leave(format!("there is no archive at {address}; check the address"));
            }
            bodies.name_the_rest(&mut findings);
        }
    }

    // An unconfirmed place is on record already. Recording it again would confirm it.
    let unrecorded = |places: &[String], confirmed: &[String]| {
        let with_copies = places.iter().filter(|it| findings.has_copies_at(it));
        with_copies.filter(|it| confirmed.contains(it) && !recorded.contains(it)).cloned().collect()
    };
    let left_at = PlacesInS3 {
        archives: unrecorded(&erased.archives, &confirmed.archives),
        bodies: unrecorded(&erased.bodies, &confirmed.bodies),
    };
    erased.left.extend(job.possible_copies(std::mem::take(&mut findings.named_lines)).await?);
    findings.add_to(state);
    if state.erased.is_complete() {
        job.record(ErasureEnd::Complete).await?;
    } else if left_at != PlacesInS3::default() {
        job.record(ErasureEnd::LeftAt(left_at)).await?;
    }
    Ok(())
}

/// The places that this database's programs have used, and those in the operator's options and
/// settings.
fn confirmed_places(job: &ErasureJob<'_>) -> Result<PlacesInS3, Failure> {
    let as_typed = |typed: &[String]| -> Result<Vec<_>, Failure> {
        typed.iter().map(|it| Ok(location(it)?.to_string())).collect()
    };
    let (typed, erase) = (job.typed, job.erase);
    let mut confirmed = job.identity.confirmed.clone();
    confirmed.extend(PlacesInS3 { archives: erase.archives.clone(), bodies: erase.bodies.clone() });
    confirmed.archives.extend(as_typed(&typed.archives)?);
    confirmed.bodies.extend(as_typed(&typed.bodies)?);
    let above = above_default_folders(&confirmed.bodies, job.backend.source());
    confirmed.bodies.extend(above);
    Ok(confirmed)
}

fn recorded_places(identity: &Identity) -> Vec<String> {
    let Identity { archives, bodies, unsure_archives, unsure_bodies, .. } = identity;
    [&archives[..], bodies, unsure_archives, unsure_bodies].concat()
}

/// The typed addresses that lead to none of the known places.
fn leading_elsewhere(
    typed: &[String],
    known: &[String],
    source: Option<&str>,
) -> Result<Vec<String>, Failure> {
    let mut elsewhere = Vec::new();
    for address in typed {
        if !is_among(&typed_location(address, source, known)?.to_string(), known) {
            elsewhere.push(location(address)?.to_string());
        }
    }
    Ok(elsewhere)
}

fn add_places(places: &mut Vec<String>, more: &[String]) {
    places.extend_from_slice(more);
    places.sort();
    places.dedup();
}

/// The places where a body without tags is this outbox's if one of its messages has that name.
fn own_places_of_bodies(
    places: &[String],
    identity: &Identity,
    source: Option<&str>,
) -> Vec<String> {
    let is_sure = |it: &&String| is_own(it, source) && !identity.unsure_bodies.contains(it);
    let folders: Vec<_> = places.iter().filter(is_sure).cloned().collect();
    [above_default_folders(&folders, source), folders, identity.bodies.clone()].concat()
}

/// The default source was the only outbox once, and then stored its bodies above its folder.
fn above_default_folders(places: &[String], source: Option<&str>) -> Vec<String> {
    let folders = places.iter().filter(|it| source == Some(DEFAULT_SOURCE) && is_own(it, source));
    folders.filter_map(|it| Some(it.rsplit_once('/')?.0.to_owned())).collect()
}
