//! Live traffic in many sources: commits to random schemas, each with its wake, and the timer's
//! sweeps.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use serde_json::json;
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::time::sleep_until;
use tokio_util::sync::CancellationToken;

use super::functions::Functions;
use super::tenants::{self, Tenants, enqueue};
use crate::endpoint::{Arrivals, Endpoint, LIKE_SQS};
use crate::figures::Latency;
use crate::{cluster, load};

/// Commits a second in the healthy sources.
pub(super) const PER_SECOND: u64 = 20;
const PRODUCERS: usize = 4;

/// Commits a second in the slow source. That would use up all instances if each wake held one until
/// the queue responded.
const SLOW_PER_SECOND: u64 = 4;

const SWEEP_EVERY: u64 = 30;

/// How long live messages may still arrive after the last one was due.
const GRACE: Duration = Duration::from_secs(30);

pub(super) struct Traffic<'a> {
    pub(super) tenants: &'a Tenants<'a>,
    pub(super) seconds: u64,
    /// A further source, which is woken once at the start.
    pub(super) busy: Option<&'a str>,
    /// A further source with commits of its own, whose latency doesn't count.
    pub(super) slow: Option<&'a str>,
    /// Further sources without messages. Each is woken as often as a healthy one.
    pub(super) silent: &'a [String],
}

/// What arrived. The live messages are numbered from 0, and all of them are there.
pub(super) struct Delivered {
    pub(super) began: Instant,
    /// When the producers were due to stop.
    pub(super) ended: Instant,
    pub(super) arrivals: Arrivals,
    pub(super) peak_mib: f64,
}

impl Traffic<'_> {
    pub(super) fn n_messages(&self) -> u64 {
        self.seconds * PER_SECOND
    }

    pub(super) async fn run(&self) -> anyhow::Result<Delivered> {
        let (wakes, queue) = mpsc::unbounded_channel();
        let endpoint = Endpoint::with_wakes(LIKE_SQS, Some(wakes.clone()))?;
        let n_further = self.silent.len() + self.busy.iter().chain(&self.slow).count();
        let programs = self.tenants.programs(self.tenants.n + n_further as u64, &endpoint);
        let functions = Functions::with_wake_ups(programs, &endpoint);
        let (began, stop) = (Instant::now(), CancellationToken::new());
        if let Some(busy) = self.busy {
            wake(&wakes, busy)?;
        }
        let traffic = async {
            let producers = (0..PRODUCERS as u64).map(|first| self.produce(began, first, &wakes));
            tokio::try_join!(try_join_all(producers), self.sweep(began, &functions))?;
            let deadline = Instant::now() + GRACE;
            while !endpoint.has_first(self.n_messages() as usize) {
                anyhow::ensure!(Instant::now() < deadline, "live messages are missing");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            stop.cancel();
            Ok(())
        };
        tokio::try_join!(functions.serve(queue, &stop), traffic)?;
        let arrivals = endpoint.collect(0, Instant::now()).await;
        anyhow::ensure!(
            arrivals.n_misrouted == 0,
            "{} messages were misrouted",
            arrivals.n_misrouted
        );
        let ended = due(began, self.n_messages());
        Ok(Delivered { began, ended, arrivals, peak_mib: functions.peak_mib()? })
    }

    async fn produce(
        &self,
        began: Instant,
        first: u64,
        wakes: &UnboundedSender<String>,
    ) -> anyhow::Result<()> {
        let client = cluster::connect(&self.tenants.url()).await?;
        let healthy_per_silent = self.tenants.n.checked_div(self.silent.len() as u64);
        for number in (first..self.n_messages()).step_by(PRODUCERS) {
            sleep_until(due(began, number).into()).await;
            let source = tenants::name(fastrand::u64(..self.tenants.n));
            enqueue(&client, &source, &load::body_of_source(number, &source)).await?;
            wake(wakes, &source)?;
            if let Some(slow) = self.slow
                && number % (PER_SECOND / SLOW_PER_SECOND) == 0
            {
                enqueue(&client, slow, &format!("unnumbered @{slow} message")).await?;
                wake(wakes, slow)?;
            }
            if healthy_per_silent.is_some_and(|every| number % every == 0) {
                wake(wakes, &self.silent[fastrand::usize(..self.silent.len())])?;
            }
        }
        Ok(())
    }

    async fn sweep(&self, began: Instant, functions: &Functions) -> anyhow::Result<()> {
        for second in (5..self.seconds).step_by(SWEEP_EVERY as usize) {
            sleep_until((began + Duration::from_secs(second)).into()).await;
            functions.sweep().await?;
        }
        Ok(())
    }
}

impl Delivered {
    /// The latency of the live messages that were due before `end`. A producer's own delay counts
    /// too.
    pub(super) fn latency_until(&self, end: Instant) -> Latency {
        let dues = (0..).map(|number| due(self.began, number)).take_while(|&due| due < end);
        let arrivals = self.arrivals.by_number.iter().flatten();
        Latency::of(&arrivals.zip(dues).map(|(&at, due)| at - due).collect::<Vec<_>>())
    }
}

fn due(began: Instant, number: u64) -> Instant {
    began + Duration::from_micros(number * 1_000_000 / PER_SECOND)
}

fn wake(wakes: &UnboundedSender<String>, source: &str) -> anyhow::Result<()> {
    Ok(wakes.send(json!({ "source": source }).to_string())?)
}
