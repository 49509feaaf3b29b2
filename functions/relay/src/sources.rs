//! The relay function with many outboxes. A wake visits the source that it names, and the timer sweeps them all.
//!
//! A source that fails doesn't fail the invocation. It is logged, counted as unvisited, and tried again. No connection is open
//! when the invocation ends.

mod mail;
mod post;
mod rests;
mod round;

use std::time::{Duration, Instant};

use lambda_runtime::Diagnostic;
use outbox_engine::FullReport;
use outbox_ops::Failure;
use outbox_publish::AwsPublisher;
use outbox_runtime::settings::{Role, run_interval, wake_queue};
use outbox_runtime::{Metrics, Program, SdkConfig, Settings, claimed_by, new_stack};
use outbox_sources::{Catalogue, Visitor};
use outbox_wake::WakeQueue;
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use crate::event::{Event, OwnWake};
use crate::metrics::measured;
use crate::wake_ups::{Wakes, now_ms, rules};
use crate::{failure, names_of, probe};
use mail::Mail;
use post::Post;
use rests::Rests;
use round::{Outcome, Round};

/// Visits end this long before the invocation does, which leaves time for the last sends to the wake queue.
const TIME_TO_FINISH: Duration = Duration::from_secs(1);

/// Failed sources that a report names.
const MOST_NAMED: usize = 20;

pub(crate) struct Sources {
    pub(crate) catalogue: Catalogue,
    visitor: Visitor<AwsPublisher>,
    post: Option<Post>,
    rests: Rests,
    metrics: Metrics,
    /// The names of the configured destinations.
    destinations: Vec<String>,
    enabled: bool,
    /// The engine's margin before a deadline.
    margin: Duration,
    /// How long the slices of a sweep stay valid: the timer's interval and a minute.
    sweep_lasts: Duration,
}

/// An invocation's answer.
#[derive(Serialize)]
pub(crate) struct Report {
    #[serde(flatten)]
    sum: FullReport,
    /// Visits that succeeded.
    sources_visited: u64,
    sources_handed_on: usize,
    sources_unvisited: usize,
    /// The first of those that failed.
    failed_sources: Vec<String>,
}

impl Sources {
    /// `None` with a single outbox.
    pub(crate) fn from_env(
        settings: &Settings,
        aws: &SdkConfig,
        publisher: &AwsPublisher,
        metrics: &Metrics,
        stop: &CancellationToken,
    ) -> anyhow::Result<Option<Self>> {
        let Some(catalogue) = Catalogue::from_env(settings, Role::Relay) else { return Ok(None) };
        let relay = &settings.relay;
        let shared = relay.destinations.clone();
        let served = names_of(&probe::with_probe_queue(shared.clone())?);
        let visitor = Visitor::new(
            publisher.clone(),
            shared,
            &relay.policy,
            claimed_by(Program::Relay),
            stop.clone(),
        );
        let minute = Duration::from_mins(1);
        Ok(Some(Self {
            catalogue,
            visitor: visitor.with_destination(probe::destination()?),
            post: wake_queue()
                .map(|url| Post::new(WakeQueue::new(aws, url), metrics.clone(), served)),
            rests: Rests::default(),
            metrics: metrics.clone(),
            destinations: names_of(&relay.destinations),
            enabled: relay.enabled,
            margin: relay.policy.deadline_margin,
            sweep_lasts: run_interval().unwrap_or(minute) + minute,
        }))
    }

    pub(crate) async fn run(&self, event: &Event, deadline: Instant) -> Result<Report, Diagnostic> {
        let (started, metrics) = (Instant::now(), self.metrics.start());
        let is_timer = event.wakes.is_empty() && !event.is_helper;
        let round =
            Round::new(self, deadline.checked_sub(TIME_TO_FINISH).unwrap_or(deadline), !is_timer);
        let mail = Mail::sort(event, now_ms());
        let has_work = mail.woken.values().any(|it| it.wakes.needs_run) || !mail.slices.is_empty();
        let listed = if !self.enabled {
            tracing::info!("run skipped, because OUTBOX_ENABLED is false");
            Ok(())
        } else if event.wakes.is_empty() {
            self.sweep(&round, event.source.as_deref()).await
        } else if has_work {
            self.serve(&round, &mail).await
        } else {
            Ok(())
        };
        // Last, because each redelivery after this adds a copy of them.
        let delivered = Wakes { n_deliveries: event.n_deliveries, ..Wakes::default() };
        if listed.is_ok() || delivered.are_nearly_given_up() {
            round.pass_on(&mail.woken).await;
        }

        let outcome = round.into_outcome();
        let report = Report::of(&outcome, started);
        let has_run = has_work || event.wakes.is_empty();
        if !has_run || (is_timer && is_excused(&outcome, &listed)) {
            metrics.discard();
            return judge(&outcome, Ok(()), event).map(|()| report);
        }
        report.log();
        self.metrics.sources_unvisited(report.sources_unvisited as u64);
        let measured = measured(&report.sum, &self.destinations);
        let result = judge(&outcome, listed, event);
        match result {
            Ok(()) => metrics.relayed(&measured),
            Err(_) => metrics.relay_failed(&measured),
        }
        result.map(|()| report)
    }

    /// Visits all sources, or only the one named. If the list can't be read, it visits those of the last list and then fails.
    async fn sweep(&self, round: &Round<'_>, only: Option<&str>) -> Result<(), Failure> {
        let test_queue = async {
            if let Some(post) = &self.post {
                round.note(post.send(&OwnWake::Probe {}, Duration::ZERO).await);
            }
        };
        let (read, ()) = tokio::join!(self.catalogue.read(), test_queue);
        if let Some(listing) = self.catalogue.last() {
            let is_wanted = |name: &str| only.is_none_or(|only| only == name);
            for (name, failure) in listing.broken.iter().filter(|(name, _)| is_wanted(name)) {
                round.outcome().totals.fail(name, failure);
            }
            let mut places = listing.for_sweep();
            places.retain(|place| is_wanted(place.name()));
            round.sweep(places, now_ms() + self.sweep_lasts.as_secs() * 1_000).await;
        }
        read.map(drop)
    }

    /// Serves the wakes and the slices of an invocation. The wakes get the first slots.
    async fn serve(&self, round: &Round<'_>, mail: &Mail) -> Result<(), Failure> {
        let in_slices = || mail.slices.iter().flat_map(|slice| &slice.sources);
        let names: Vec<&str> = mail.woken.keys().chain(in_slices()).map(String::as_str).collect();
        let listing = self.catalogue.recent(names.into_iter()).await?;
        let mut places = Vec::new();
        let mut until_ms = 0;
        for slice in &mail.slices {
            let n_before = places.len();
            if now_ms() < slice.until_ms {
                places.extend(
                    slice.sources.iter().filter_map(|name| listing.places.get(name).cloned()),
                );
                until_ms = until_ms.max(slice.until_ms);
            }
            round.outcome().n_left_out += slice.sources.len() - (places.len() - n_before);
        }
        tokio::join!(round.serve(&listing, &mail.woken), round.sweep(places, until_ms));
        Ok(())
    }
}

/// Whether everything that failed is only not set up yet, in a new stack.
fn is_excused(outcome: &Outcome, listed: &Result<(), Failure>) -> bool {
    if outcome.totals.n_visits > 0 {
        new_stack::has_worked();
    }
    let first = listed.as_ref().err().or(outcome.totals.failed.values().next());
    let is_excused = first.is_some_and(|failure| new_stack::excuses(&failure.code));
    if let (true, Err(failure)) = (is_excused, listed) {
        tracing::warn!(
            error.r#type = failure.code,
            error = failure.message,
            "could not list the sources"
        );
    }
    is_excused
}

/// An invocation fails only for what concerns all sources.
fn judge(outcome: &Outcome, listed: Result<(), Failure>, event: &Event) -> Result<(), Diagnostic> {
    listed.map_err(|failure| failure::logged(&failure.code, failure.message))?;
    if let Some(fault) = &outcome.totals.report().own_fault {
        return Err(failure::of_own_fault(fault));
    }
    let wakes = (!event.wakes.is_empty())
        .then(|| Wakes { n_deliveries: event.n_deliveries, ..Wakes::default() });
    match &outcome.wake_error {
        Some(error) if rules::redelivery_helps(error.code(), wakes.as_ref()) => {
            Err(failure::logged("wake_failed", error.to_string()))
        }
        _ => Ok(()),
    }
}

impl Report {
    fn of(outcome: &Outcome, started: Instant) -> Self {
        let Outcome { totals, n_left_out, n_handed_on, .. } = outcome;
        let mut sum = totals.report();
        sum.counts.drained &= n_left_out + n_handed_on == 0;
        sum.counts.duration_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        Self {
            sum,
            sources_visited: totals.n_visits,
            sources_handed_on: *n_handed_on,
            sources_unvisited: totals.failed.len() + n_left_out,
            failed_sources: totals.failed.keys().take(MOST_NAMED).cloned().collect(),
        }
    }

    fn log(&self) {
        tracing::info!(
            sources_visited = self.sources_visited,
            sources_handed_on = self.sources_handed_on,
            sources_unvisited = self.sources_unvisited,
            duration_ms = self.sum.counts.duration_ms,
            "visits finished"
        );
    }
}
