//! The scenarios that each stack runs. Each returns its figures by name.

use std::time::Duration;

use tokio::time::sleep;

use super::stack::{Instance, Mode, Run, Stack, Woken, cpu_share};
use crate::machine::CpuTicks;
use crate::numbers::median;
use crate::rounds::Round;

pub(super) type Figures = Vec<(String, f64)>;

const MINUTE: Duration = Duration::from_mins(1);

/// A lingering run gets this long for its cold start before the traffic begins.
const COLD_START_TIME: Duration = Duration::from_secs(4);

/// Postgres plans a prepared statement anew for its first five calls.
const WARM_UP: usize = 6;

/// The messages of a minute at five a second.
const MESSAGES_PER_MINUTE: u64 = 300;

fn named(scenario: &str, figures: &[(&str, f64)]) -> Figures {
    figures.iter().map(|(name, value)| (format!("{scenario}_{name}"), *value)).collect()
}

fn of_runs(scenario: &str, runs: &[Run]) -> Figures {
    let figures = [
        ("billed_ms", median(runs.iter().map(|it| it.billed_ms))),
        ("round_trips", median(runs.iter().map(|it| it.round_trips))),
        ("sign_ins", median(runs.iter().map(|it| it.sign_ins))),
    ];
    named(scenario, &figures)
}

fn of_wakes(scenario: &str, wakes: Vec<Woken>) -> Figures {
    let (runs, latencies): (Vec<_>, Vec<_>) =
        wakes.into_iter().map(|it| (it.run, it.latency_ms)).unzip();
    [of_runs(scenario, &runs), named(scenario, &[("latency_ms", median(latencies))])].concat()
}

pub(super) async fn woken(stack: &Stack<'_>, n: u64) -> anyhow::Result<Figures> {
    let (mut instance, mut wakes) = (stack.instance(Mode::WakeUp).await?, Vec::new());
    for _ in 0..WARM_UP {
        instance.wake().await?;
    }
    for _ in 0..n {
        sleep(Duration::from_millis(200)).await;
        wakes.push(instance.wake().await?);
    }
    Ok(of_wakes("woken", wakes))
}

/// Instances that have run once, and stay frozen while the stack lingers.
pub(super) struct Frozen<'a> {
    cold_starts: Vec<Woken>,
    woken: Instance<'a>,
    idle_with_wakes: Instance<'a>,
    idle: Instance<'a>,
    busy: Instance<'a>,
}

impl<'a> Frozen<'a> {
    pub(super) async fn new(stack: &'a Stack<'a>) -> anyhow::Result<Self> {
        let mut woken = stack.instance(Mode::WakeUp).await?;
        let mut idle_with_wakes = stack.instance(Mode::WakeUp).await?;
        let cold_starts = vec![woken.wake().await?, idle_with_wakes.wake().await?];
        let mut idle = stack.instance(Mode::Timer).await?;
        let mut busy = stack.instance(Mode::Timer).await?;
        idle.timer().await?;
        busy.backlog(MESSAGES_PER_MINUTE).await?;
        Ok(Self { cold_starts, woken, idle_with_wakes, idle, busy })
    }

    pub(super) async fn thaw(mut self) -> anyhow::Result<Figures> {
        let figures = [
            of_wakes("cold", self.cold_starts),
            of_wakes("thawed", vec![self.woken.wake().await?]),
            of_runs("idle_with_wakes", &[self.idle_with_wakes.timer().await?]),
            of_runs("idle", &[self.idle.timer().await?]),
            of_runs("timer", &[self.busy.backlog(MESSAGES_PER_MINUTE).await?]),
        ];
        Ok(figures.concat())
    }
}

/// The figures of a scenario with live traffic.
pub(super) struct Lingered {
    pub(super) figures: Figures,
    pub(super) has_late_producers: bool,
}

/// A whole run at five messages a second, and its hand-over to a new instance.
pub(super) async fn linger(stack: &Stack<'_>, delay: Duration) -> anyhow::Result<Lingered> {
    sleep(delay).await;
    // Both count seconds from the start of the traffic, which ends four seconds after the first
    // run.
    let hand_over = MINUTE.as_secs() - COLD_START_TIME.as_secs();
    let end = hand_over + 6;
    let mut first = stack.instance(Mode::Linger).await?;
    let traffic = async {
        sleep(COLD_START_TIME).await;
        stack.traffic(5, end).await
    };
    let both = async { tokio::try_join!(first.timer(), traffic) };
    let (run, deliveries) = beside_a_run(stack, MINUTE, both).await?;
    let latency = deliveries.latency(0..end);
    let figures = [
        ("p50_ms", latency.p50_ms),
        ("p99_ms", latency.p99_ms),
        ("steady_max_ms", deliveries.slowest_ms(0..hand_over)),
        ("hand_over_max_ms", deliveries.slowest_ms(hand_over..end)),
        ("sign_ins", run.sign_ins),
        ("requests_5", deliveries.n_requests as f64 / end as f64),
    ];
    let has_late_producers = deliveries.has_late_producers();
    Ok(Lingered { figures: named("linger", &figures), has_late_producers })
}

/// The requests a second of a lingering run, which SQS bills.
pub(super) async fn requests(stack: &Stack<'_>, seconds: u64) -> anyhow::Result<Lingered> {
    beside_a_run(stack, Duration::ZERO, async {
        stack.traffic(20, 1).await?; // A warm-up.
        let (mut figures, mut has_late_producers) = (Figures::new(), false);
        for rate in [20, 100, 500] {
            let deliveries = stack.traffic(rate, seconds).await?;
            let per_second = deliveries.n_requests as f64 / seconds as f64;
            figures.push((format!("linger_requests_{rate}"), per_second));
            has_late_producers |= deliveries.has_late_producers();
        }
        Ok(Lingered { figures, has_late_producers })
    })
    .await
}

/// Starts a lingering run after `delay`, and kills it when `work` is done.
async fn beside_a_run<T>(
    stack: &Stack<'_>,
    delay: Duration,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let mut instance = stack.instance(Mode::Linger).await?;
    let lingering = async {
        sleep(delay).await;
        instance.timer().await?;
        anyhow::bail!("a lingering run ended before its traffic")
    };
    let work = async {
        let done = work.await?;
        stack.settled().await?;
        Ok(done)
    };
    tokio::select! {
        done = work => done,
        ended = lingering => ended,
    }
}

/// One run of a warm instance. The rate includes its new connections to AWS.
pub(super) async fn backlog(stack: &Stack<'_>, n: u64) -> anyhow::Result<Figures> {
    let mut instance = stack.instance(Mode::Timer).await?;
    instance.backlog(1).await?;
    stack.load_backlog(n).await?;

    let (function_before, machine_before) = (instance.cpu_seconds()?, CpuTicks::now()?);
    let took = Duration::from_secs_f64(instance.send_backlog(n).await?.billed_ms / 1e3);
    let machine_share = CpuTicks::now()?.busy_share_since(&machine_before);
    let function_seconds = instance.cpu_seconds()? - function_before;
    let figures = [
        ("per_second", n as f64 / took.as_secs_f64()),
        ("cpu_percent", 100.0 * cpu_share(function_seconds, took, stack.memory_mb)),
        ("machine_cpu_percent", 100.0 * machine_share),
        ("peak_mib", instance.peak_mib()?),
    ];
    Ok(named("backlog", &figures))
}
