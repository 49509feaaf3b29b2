//! How long the messages of quiet groups wait while a few busy groups have a backlog.

use std::time::{Duration, Instant};

use super::Bench;
use super::system::{DATABASE, Setup, System};
use crate::endpoint::LIKE_SQS;
use crate::figures::{Results, count};
use crate::load::{self, Groups};
use crate::peers::{self, Peer};
use crate::traffic::Producers;

const BUSY_GROUPS: [u64; 2] = [2, 20];

/// A FIFO group needs ten seconds for these, so it stays busy during the quiet traffic.
const IMPORTED: u64 = 500;

const QUIET_PER_SECOND: u64 = 20;

/// No purge runs during a measurement.
const PURGE_SECONDS: u64 = 600;

const CONNECT_TIME: Duration = Duration::from_secs(1);

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let head = ["system", "busy groups", "quiet groups' latency", "busy groups' messages a second"];
    let mut results = Results::new("Uneven groups", &head);
    let seconds = bench.size(5, 2);
    results.about = format!(
        "A few customers each import {IMPORTED} messages into their group of a FIFO queue. For the \
         next {seconds} s, other customers commit {QUIET_PER_SECOND} messages a second, each in a \
         group of its own. The endpoint answers in {} ms.",
        LIKE_SQS.as_millis(),
    );
    let wanted: Vec<_> = Peer::ALL.into_iter().filter(|peer| peer.has_groups()).collect();
    let mut systems = vec![System::Relay];
    systems.extend(bench.baseline.as_deref().map(System::Baseline));
    systems.extend(peers::installed(&wanted, &mut results).into_iter().map(System::Peer));
    for n_busy in BUSY_GROUPS {
        for &system in &systems {
            measure(bench, system, n_busy, seconds, &mut results).await?;
        }
    }
    Ok(results)
}

async fn measure(
    bench: &Bench,
    system: System<'_>,
    n_busy: u64,
    seconds: u64,
    results: &mut Results,
) -> anyhow::Result<()> {
    let mut setup = Setup::new(&bench.cluster, system, Groups::Each, PURGE_SECONDS).await?;
    let url = bench.cluster.url(DATABASE);
    let quiet = Producers::connect(&url, QUIET_PER_SECOND, Groups::Each).await?.irregular();
    quiet.warm_up().await?;
    setup.start().await?;
    tokio::time::sleep(CONNECT_TIME).await;
    for customer in 0..n_busy {
        load::import(&setup.client, &format!("busy-{customer}"), IMPORTED).await?;
    }
    // A peer's plans may need statistics.
    setup.client.batch_execute("ANALYZE").await?;
    // This shows a system that serves the quiet groups by starving the busy ones.
    let busy_rate = async {
        let n_before = setup.endpoint.n_unnumbered();
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        anyhow::Ok((setup.endpoint.n_unnumbered() - n_before) as f64 / seconds as f64)
    };
    let (deliveries, busy_rate) =
        tokio::try_join!(quiet.run(Instant::now(), seconds, &setup.endpoint), busy_rate)?;

    let (latency, n_missing) = (deliveries.latency(0..seconds), deliveries.n_missing());
    let name = format!("uneven_{}_{n_busy}", system.key());
    results.latency(&name, latency);
    results.figure(&format!("{name}_undelivered"), n_missing as f64);
    results.figure(&format!("{name}_busy_per_second"), busy_rate);
    if system.checkout().is_none() {
        let latency = deliveries.latency_cell(0..seconds);
        results.row(&[setup.about.name.clone(), n_busy.to_string(), latency, count(busy_rate)]);
    }
    setup.stop().await
}
