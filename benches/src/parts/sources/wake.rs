//! From commit to queue with a wake: one source among many, against a single outbox that must
//! connect first.

use std::time::{Duration, Instant};

use anyhow::Context;
use serde_json::json;
use tokio::sync::mpsc;

use super::add_row;
use super::connections::Counter;
use super::functions::Functions;
use super::tenants::{self, Tenants, enqueue};
use crate::endpoint::Endpoint;
use crate::figures::{Results, count, percentile_ms};
use crate::load;
use crate::parts::Bench;
use crate::programs::Programs;

/// Time for the sessions to end, and for the single outbox's relay to notice.
const PAUSE: Duration = Duration::from_millis(30);

const DISCONNECT: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'outbox-relay'";

pub(super) async fn measure(
    bench: &Bench,
    tenants: &Tenants<'_>,
    results: &mut Results,
) -> anyhow::Result<()> {
    let (wakes, _unread) = mpsc::unbounded_channel();
    let endpoint = Endpoint::with_wakes(Duration::ZERO, Some(wakes))?;
    let many = Functions::with_wake_ups(tenants.programs(tenants.n, &endpoint), &endpoint);
    let single = Programs::new(&tenants.url(), &endpoint, &endpoint.queue_url());
    let single = Functions::with_wake_ups(single, &endpoint);

    let time = async |functions: &Functions, schema: &str, body: String, wake: String| {
        let counter = Counter::start(tenants.servers[0]);
        enqueue(&tenants.client, schema, &body).await?;
        let committed = Instant::now();
        functions.wake(&[wake]).await?;
        let arrivals = endpoint.collect(1, Instant::now()).await;
        anyhow::ensure!(arrivals.n_misrouted == 0, "a message of {schema} was misrouted");
        let arrived = arrivals.by_number.first().copied().flatten();
        let arrived = arrived.with_context(|| format!("a message of {schema} did not arrive"))?;
        tenants.client.batch_execute(DISCONNECT).await?;
        anyhow::ensure!(counter.finish().await.n_opened > 0, "the relay kept its connection");
        tokio::time::sleep(PAUSE).await;
        anyhow::Ok(arrived - committed)
    };
    let n_rounds = bench.size(100, 15);
    let (mut of_many, mut of_single) = (Vec::new(), Vec::new());
    for round in 0..n_rounds {
        let source = tenants::name(round * tenants.n / n_rounds);
        let wake = json!({ "source": source }).to_string();
        of_many.push(time(&many, &source, load::body_of_source(0, &source), wake).await?);
        of_single.push(time(&single, "outbox", load::numbered_body(0), "wake".to_owned()).await?);
    }

    let [many, single] = [of_many, of_single].map(|times| percentile_ms(&times, 50.0));
    let ratio = many / single;
    let title =
        format!("**From commit to queue among {} schemas**, median", count(tenants.n as f64));
    let alone = "The same for a single outbox with a new connection";
    add_row(results, "wake_p50_ms", many, [&title, &format!("{many:.1} ms")]);
    add_row(results, "wake_single_p50_ms", single, [alone, &format!("{single:.1} ms")]);
    add_row(
        results,
        "wake_ratio",
        ratio,
        ["The source's time divided by the single outbox's", &format!("{ratio:.2} times")],
    );
    results.note("The time that SQS and Lambda take to deliver a wake is not included.");
    Ok(())
}
