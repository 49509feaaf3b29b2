//! How fast one group's backlog is sent when the endpoint takes as long as SQS.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::json;

use super::{Bench, earlier};
use crate::endpoint::{Endpoint, LIKE_SQS};
use crate::figures::{Results, count, median, median_ratio};
use crate::load::{self, Groups};
use crate::programs::Programs;

const DATABASE: &str = "busy_group";

#[derive(Clone, Copy)]
enum Queue {
    Standard,
    Fifo,
    FifoInBatches,
}

struct Round {
    per_second: f64,
    per_request: f64,
}

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let n_rounds = bench.size(3, 1);
    let (mut standard, mut fifo, mut batches) = (Vec::new(), Vec::new(), Vec::new());
    let (mut standard_then, mut fifo_then) = (Vec::new(), Vec::new());
    for _ in 0..n_rounds {
        standard.push(round(bench, Queue::Standard, None).await?);
        fifo.push(round(bench, Queue::Fifo, None).await?);
        batches.push(round(bench, Queue::FifoInBatches, None).await?);
        if let Some(checkout) = &bench.baseline {
            standard_then.push(round(bench, Queue::Standard, Some(checkout)).await?);
            fifo_then.push(round(bench, Queue::Fifo, Some(checkout)).await?);
        }
    }

    let head = ["queue", "messages a second", "messages a request"];
    let mut results = Results::new("One busy group", &head);
    results.about = format!(
        "All waiting messages belong to one group, and the endpoint answers in {} ms. Read what \
         [`batch_groups`](../guides/order.md#busy-groups) risks before you set it.",
        LIKE_SQS.as_millis()
    );
    for (label, name, rounds) in [
        ("Standard", "standard", &standard),
        ("FIFO", "fifo", &fifo),
        ("FIFO with `\"batch_groups\": true`", "fifo_batches", &batches),
    ] {
        let rate = median(rounds.iter().map(|round| round.per_second));
        let per_request = median(rounds.iter().map(|round| round.per_request));
        results.figure(&format!("hot_group_{name}_per_second"), rate);
        results.row(&[label.to_owned(), count(rate), format!("{per_request:.1}")]);
    }
    if bench.baseline.is_some() {
        let standard = median_ratio(&standard, &standard_then, |round| round.per_second);
        let batches = median_ratio(&batches, &fifo_then, |round| round.per_second);
        results.figure("hot_group_standard_ratio", standard);
        results.figure("hot_group_fifo_batches_ratio", batches);
        results.figure("hot_group_ratio", standard.min(batches));
    } else {
        eprintln!("  hot_group_ratio needs BASELINE=COMMIT");
    }
    Ok(results)
}

/// Runs `outbox relay` of the checkout, or of this build, for a few seconds.
async fn round(bench: &Bench, queue: Queue, checkout: Option<&Path>) -> anyhow::Result<Round> {
    let (n, seconds) = (bench.size(10_000, 3_000), bench.size(5, 3));
    let client = earlier::database(&bench.cluster, DATABASE, checkout).await?;
    load::define_enqueue(&client).await?;
    load::backlog(&client, n, Groups::InTurn(1)).await?;
    let endpoint = Endpoint::start(LIKE_SQS)?;
    let destination = match queue {
        Queue::Standard => json!(endpoint.queue_url()),
        Queue::Fifo => json!(endpoint.fifo_queue_url()),
        Queue::FifoInBatches => json!({"target": endpoint.fifo_queue_url(), "batch_groups": true}),
    };
    let programs = Programs::new(&bench.cluster.url(DATABASE), &endpoint, &endpoint.queue_url());
    let began = Instant::now();
    let service = programs.with_destination(&destination).of_checkout(checkout).service()?;
    let arrivals = endpoint.collect(n, began + Duration::from_secs(seconds)).await;
    service.stop().await?;
    Ok(Round {
        per_second: arrivals.per_second_since(began)?,
        per_request: arrivals.n_messages as f64 / arrivals.n_requests as f64,
    })
}
