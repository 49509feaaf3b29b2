//! An invocation from start to end.
//!
//! With a single outbox, a failed visit fails the invocation, so that SQS delivers its wakes again.
//! One source among many that fails is logged, counted as unvisited, and gets a wake of its own.
//! Failed sources fail only the timer's invocation, and only if it served none.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outbox_engine::{FullReport, RunProgress};
use outbox_publish::AwsPublisher;
use outbox_runtime::advice::Failure;
use outbox_runtime::settings::{self, SourceRole, Sources, wake_queue};
use outbox_runtime::{FunctionMetrics, Program, SdkConfig, Settings, claimed_by, new_stack};
use outbox_sources::scheduler::{Limits, Name, WakeRetries};
use outbox_sources::{
    Catalogue, Driver, MOST_NAMED, Totals, TroubledSource, Visitor, about_source, rows_hidden,
};
use outbox_wake::WakeQueue;
use serde::Serialize;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::bodies::ReceivedWakes;
use crate::event::RelayEvent;
use crate::extra_relays::ExtraRelays;
use crate::limits::{MAX_SKIPPED, NEAR_FAILURE_QUEUE, RETRIES};
use crate::metrics::relay_metrics;
use crate::visits::{Instance, Trigger, Visits};
use crate::wake_sender::{WakeSender, now_ms};
use crate::{probe, rules};

/// The relay function, for as long as its instance lives.
pub(crate) struct RelayFunction {
    instance: Instance,
    is_enabled: bool,
    /// The names of the configured destinations.
    destinations: Vec<String>,
    metrics: FunctionMetrics,
    /// Every message that a single outbox got before this time has been sent, or has a delayed
    /// wake.
    served_until_ms: Cell<u64>,
    /// Woken invocations of a single outbox since its last successful run. Up to [`MAX_SKIPPED`]
    /// may go without a run.
    n_skipped: Cell<u64>,
}

/// What an invocation returns to Lambda.
#[derive(Serialize)]
pub(crate) struct Report {
    #[serde(flatten)]
    sum: FullReport,
    #[serde(flatten)]
    sources: Option<SourcesReport>,
}

#[derive(Serialize)]
struct SourcesReport {
    /// Visits that succeeded.
    sources_visited: u64,
    sources_handed_on: usize,
    sources_unvisited: usize,
    /// The first of those that failed or are defined wrongly.
    failed_sources: Vec<String>,
}

impl RelayFunction {
    /// It connects to nothing, so a database that is down fails invocations and never the start.
    pub(crate) fn new(
        settings: &Settings,
        aws: &SdkConfig,
        stop: CancellationToken,
    ) -> Result<Self, Failure> {
        let settings::RelaySettings { destinations, policy, enabled, fan_out, .. } =
            settings.relay.clone();
        let metrics = FunctionMetrics::new(settings, Program::Relay);
        let catalogue = Catalogue::new(Sources::from_env(), settings, SourceRole::Relay)?;

        let wake_sender = wake_queue().map(|url| {
            let queue = WakeQueue::new(&outbox_runtime::with_fresh_connections(aws), url);
            WakeSender::new(queue, metrics.clone())
        });
        // A single outbox fails its invocation instead, so SQS delivers its wakes again.
        let sends_retries = wake_sender.is_some() && !catalogue.is_single();
        let retries = if sends_retries { RETRIES } else { WakeRetries::default() };
        let limits = Limits::for_relay(catalogue.connections.n_slots, policy.concurrency, retries);

        let publisher = AwsPublisher::new(aws);
        let mut visitor = Visitor::new(
            publisher,
            aws,
            destinations.clone(),
            policy.clone(),
            claimed_by(Program::Relay),
        );
        visitor.verify_destination = probe::destination(&destinations)?;
        visitor.retries_while_lingering = true;

        let has_found_work = watch::Sender::new(false);
        let found = has_found_work.clone();
        visitor.observer = Arc::new(move |progress| {
            if matches!(progress, RunProgress::Scanned([_, ..])) {
                found.send_replace(true);
            }
        });

        Ok(Self {
            instance: Instance {
                catalogue,
                driver: Driver::new(Limits { postpones_slow: sends_retries, ..limits }),
                listing: RefCell::default(),
                extra_relays: fan_out.and_then(|fan_out| ExtraRelays::new(aws, fan_out)),
                visitor,
                wake_sender,
                has_found_work,
                policy,
                stop,
            },
            is_enabled: enabled,
            destinations: destinations.iter().map(|to| to.name.clone()).collect(),
            metrics,
            served_until_ms: Cell::default(),
            n_skipped: Cell::default(),
        })
    }

    /// The outboxes that it serves.
    pub(crate) fn catalogue(&self) -> &Catalogue {
        &self.instance.catalogue
    }

    /// Serves one invocation. If it fails, that is logged already.
    pub(crate) async fn invoke(
        &self,
        event: &RelayEvent,
        deadline: Instant,
    ) -> Result<Report, Failure> {
        let started_ms = now_ms();
        let is_single = self.catalogue().is_single();
        let trigger = self.trigger(event);
        let received = match trigger {
            Trigger::Wakes => self.receive(event),
            Trigger::Timer | Trigger::ExtraRelay => ReceivedWakes::default(),
        };
        let visits = Visits::new(&self.instance, &received, trigger, deadline);
        // No wake needs a visit, so the database stays untouched. It may be paused to save money.
        if trigger == Trigger::Wakes && received.due().next().is_none() {
            self.finish(&visits, event, Ok(())).await?;
            return Ok(self.report(&visits));
        }

        let metrics = self.metrics.start();
        let listed = if !self.is_enabled {
            tracing::info!("run skipped, because OUTBOX_ENABLED is false");
            Ok(())
        } else if trigger == Trigger::Wakes {
            Box::pin(visits.serve_wakes()).await
        } else {
            Box::pin(visits.sweep(event.source.as_deref())).await
        };
        let report = self.report(&visits);
        let has_served = visits.totals.borrow().n_served > 0;
        // A single outbox is retried by failing, because SQS then delivers its wakes again. Among
        // many sources that would repeat the visits of the healthy ones too.
        let is_failure_fatal = !has_served && (is_single || trigger == Trigger::Timer);
        let result = listed.and_then(|()| self.check_visits(&report.sum, is_failure_fatal));
        // A woken invocation doesn't fail for hidden rows, because its served wakes would come again.
        let hidden = rows_hidden(&report.sum).filter(|_| trigger == Trigger::Timer);
        let result = self.finish(&visits, event, result.and(hidden.map_or(Ok(()), Err))).await;
        if has_served {
            new_stack::on_success();
        }
        // A new stack's timer fires before anybody could migrate its database. That must ring no
        // alarm, but a producer's wake or a claimed message shows that the stack is in use.
        let has_no_work = event.stems_from_timer() && report.sum.counts.claimed == 0;
        if has_no_work
            && let Err(failure) = &result
            && new_stack::excuses(&failure.code)
        {
            metrics.discard();
            return Ok(report);
        }
        self.log_sources(&visits, &report);
        let n_dead_waiting = visits.totals.borrow().n_dead_waiting().unwrap_or_default();
        let measured = relay_metrics(&report.sum, n_dead_waiting, &self.destinations);
        if let Err(failure) = result {
            // A failed run writes its counts too. Otherwise messages could die without an alarm.
            metrics.relay_failed(&measured);
            return Err(failure);
        }
        metrics.relayed(&measured);
        // Older wakes may be skipped only if this run has sent its delayed wake, which stands in
        // for them.
        if self.is_enabled && self.instance.wake_sender.as_ref().is_some_and(WakeSender::works) {
            self.served_until_ms.set(started_ms);
            self.n_skipped.set(0);
        }
        Ok(report)
    }

    /// What has started the invocation. A single outbox without a wake queue treats an event from
    /// SQS like any other unknown event, as the timer's.
    fn trigger(&self, event: &RelayEvent) -> Trigger {
        let follows_wakes = self.instance.wake_sender.is_some() || !self.catalogue().is_single();
        if !event.wakes.is_empty() && follows_wakes {
            Trigger::Wakes
        } else if event.is_extra_relay {
            Trigger::ExtraRelay
        } else {
            Trigger::Timer
        }
    }

    /// Decides what the wakes need. It does not use the database, which may be paused.
    fn receive(&self, event: &RelayEvent) -> ReceivedWakes {
        if !self.catalogue().is_single() {
            return ReceivedWakes::for_sources(event, now_ms());
        }
        self.n_skipped.update(|n| n + 1);
        let may_skip = self.n_skipped.get() <= MAX_SKIPPED;
        ReceivedWakes::for_single(
            event,
            now_ms(),
            if may_skip { self.served_until_ms.get() } else { 0 },
        )
    }

    /// Fails if AWS rejects the relay's credentials, or if a visit failed and `is_failure_fatal`.
    fn check_visits(&self, sum: &FullReport, is_failure_fatal: bool) -> Result<(), Failure> {
        let driver = &self.instance.driver;
        let visit_failure = driver.with(|scheduler, _| scheduler.health().any_failure().cloned());
        if is_failure_fatal && let Some(failure) = visit_failure {
            return Err(failure);
        }
        // The credentials are the same for every source, so the other sources can't be healthy.
        if let Some(fault) = &sum.own_fault {
            return Err(Failure::new(&fault.code, fault.detail.clone()));
        }
        Ok(())
    }

    /// Ends an invocation whose visits had that result, and logs a failure. It resends the early
    /// wakes only now. If the invocation failed after that, SQS would deliver them again and double
    /// them.
    async fn finish(
        &self,
        visits: &Visits<'_>,
        event: &RelayEvent,
        result: Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut result = result.and_then(|()| self.check_wakes(event));
        // Later runs rely on the early wakes, so they must not end in the failure queue.
        if result.is_ok() || event.n_deliveries >= NEAR_FAILURE_QUEUE {
            let resent = Box::pin(visits.resend_early_wakes()).await;
            result = result.and(resent).and_then(|()| self.check_wakes(event));
        }
        visits.finish_sign_in().await;
        result.and_then(|()| self.check_renewal(event)).inspect_err(|failure| {
            tracing::error!(error.r#type = failure.code, error = failure.message, "run failed");
        })
    }

    /// Fails if the relay has long been unable to open a new connection, so that the alarm rings
    /// while the old ones still work.
    fn check_renewal(&self, event: &RelayEvent) -> Result<(), Failure> {
        // A woken invocation doesn't fail for this, because its served wakes would come again.
        if !event.wakes.is_empty() {
            return Ok(());
        }
        let Some(store) = self.catalogue().single_store() else { return Ok(()) };
        let Some(unrenewed) = store.long_unrenewed() else { return Ok(()) };
        Err(Failure::new(unrenewed.code, unrenewed.reason)
            .and("the relay still sends over its old connections, but would miss a switchover"))
    }

    /// Fails if a send to the wake queue has failed, and a new delivery of this invocation's wakes
    /// could cure that. Otherwise the timer takes over.
    fn check_wakes(&self, event: &RelayEvent) -> Result<(), Failure> {
        let Some(wake_sender) = &self.instance.wake_sender else { return Ok(()) };
        let n_deliveries = (!event.wakes.is_empty()).then_some(event.n_deliveries);
        match &*wake_sender.error.borrow() {
            Some(error) if rules::redelivery_helps(error.code(), n_deliveries) => {
                Err(Failure::new("wake_failed", error.to_string()))
            }
            _ => Ok(()),
        }
    }

    /// Adds up the visits so far.
    fn report(&self, visits: &Visits<'_>) -> Report {
        let totals = visits.totals.borrow();
        if self.catalogue().is_single() {
            return Report { sum: totals.of_single(), sources: None };
        }

        let listing = self.catalogue().last();
        let failed = self.failed_sources(&totals);
        let mut failed_sources: Vec<String> =
            failed.keys().take(MOST_NAMED).map(ToString::to_string).collect();
        if visits.trigger == Trigger::Timer {
            let n_left = MOST_NAMED - failed_sources.len();
            failed_sources.extend(listing.broken.keys().take(n_left).cloned());
        }
        let sources = SourcesReport {
            sources_visited: totals.n_served,
            sources_handed_on: visits.n_handed_on.get(),
            sources_unvisited: failed.len() + visits.n_left_out.get(),
            failed_sources,
        };

        let mut sum = totals.of_sources();
        sum.counts.drained &= sources.sources_handed_on + sources.sources_unvisited == 0
            && sources.failed_sources.is_empty();
        sum.counts.duration_ms =
            u64::try_from(visits.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        Report { sum, sources: Some(sources) }
    }

    fn failed_sources(&self, totals: &Totals) -> BTreeMap<Name, Duration> {
        let driver = &self.instance.driver;
        totals.and_hidden(driver.with(|scheduler, now| scheduler.health().unvisited(None, now)))
    }

    /// Logs the sources that need attention, and writes their metrics. No metric names a source, so
    /// an alarm leads to these lines.
    fn log_sources(&self, visits: &Visits<'_>, report: &Report) {
        let Some(sources) = &report.sources else { return };
        let is_timer = visits.trigger == Trigger::Timer;
        let totals = visits.totals.borrow();
        let health = totals.health(&self.catalogue().last(), &self.failed_sources(&totals));
        for TroubledSource { source, cause, value } in health.worst {
            if is_timer || cause != "invalid" {
                about_source(&source, || tracing::warn!(cause, value, "source needs attention"));
            }
        }
        tracing::info!(
            sources_visited = sources.sources_visited,
            sources_handed_on = sources.sources_handed_on,
            sources_unvisited = sources.sources_unvisited,
            duration_ms = report.sum.counts.duration_ms,
            "visits finished"
        );
        self.metrics
            .sources(sources.sources_unvisited as u64, is_timer.then_some(health.n_invalid as u64));
    }
}
