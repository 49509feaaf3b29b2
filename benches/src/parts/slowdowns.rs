//! What else might slow the relay: a large table, a blocked group, the purge, and other relays.

use futures_util::future::try_join_all;

use super::Bench;
use crate::figures::{Results, change, count, median, median_ratio};
use crate::load;
use crate::worker::Figures;

const RELAYS: u64 = 4;

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let (n, n_rounds) = (bench.size(40_000, 15_000), bench.size(5, 3));
    let (n_history, n_blocked) = (bench.size(10_000_000, 500_000), bench.size(100_000, 20_000));
    // The purge is several times faster than the relay, and must last as long.
    let n_purged = n * 8;
    // A relay also warms up, and may claim a few batches more than it needs.
    let n_pending = (n + 10_000) * n_rounds;

    let plain = bench.cluster.fresh("plain").await?;
    // Several relays get their own table, so that what they leave in it can't slow the undisturbed
    // relay.
    let several = bench.cluster.fresh("several").await?;
    load::fill(&several, (n + 7_000 * RELAYS) * n_rounds).await?;
    let history = bench.cluster.fresh("history").await?;
    load::fill_history(&history, n_history).await?;
    let blocked = bench.cluster.fresh("blocked").await?;
    load::fill_blocked_group(&blocked, n_blocked).await?;
    let purged = bench.cluster.fresh("purged").await?;
    load::fill_history(&purged, n_purged * n_rounds).await?;
    for client in [&plain, &history, &blocked, &purged] {
        load::fill(client, n_pending).await?;
    }
    for client in [&plain, &several, &history, &blocked, &purged] {
        client.batch_execute("VACUUM ANALYZE outbox.message").await?;
    }
    plain.batch_execute("CHECKPOINT").await?;

    let [mut plain, mut history, mut blocked, mut purged, mut purge, mut several] =
        <[Vec<Figures>; 6]>::default();
    for _ in 0..n_rounds {
        plain.push(bench.worker("relay", "plain", n).await?);
        history.push(bench.worker("relay", "history", n).await?);
        blocked.push(bench.worker("relay", "blocked", n).await?);
        let (of_relay, of_purge) = tokio::try_join!(
            bench.worker("relay", "purged", n),
            bench.worker("purge", "purged", n_purged)
        )?;
        purged.push(of_relay);
        purge.push(of_purge);
        several.push(several_relays(bench, n).await?);
    }

    let mut results =
        Results::new("What else slows the relay", &["situation", "change in throughput"]);
    "Each row is compared with one undisturbed relay. The endpoint answers at once."
        .clone_into(&mut results.about);
    let in_table = format!("{} sent messages are in the table", count(n_history as f64));
    let behind =
        format!("{} messages wait in a group whose first always fails", count(n_blocked as f64));
    let purge_rate = count(median(purge.iter().map(Figures::per_second)));
    for (label, figure, rounds) in [
        (in_table, "history_ratio", &history),
        (behind, "blocked_group_ratio", &blocked),
        (format!("The purge deletes {purge_rate} messages a second"), "purge_ratio", &purged),
        (format!("{RELAYS} relays share the work and the CPUs"), "relays_4_over_one", &several),
    ] {
        let ratio = median_ratio(rounds, &plain, Figures::per_second);
        results.figure(figure, ratio);
        results.row(&[label, change(ratio)]);
    }
    let claim = |figures: &Figures| figures.claim_p50_ms;
    results.figure("history_10m_claim_p50_ratio", median_ratio(&history, &plain, claim));
    results.figure("purge_claim_p50_ratio", median_ratio(&purged, &plain, claim));
    results.figure("purge_over_dispatch", median_ratio(&purge, &purged, Figures::per_second));
    Ok(results)
}

/// Runs several relays at once. Returns their total of messages, and the slowest one's time.
async fn several_relays(bench: &Bench, n: u64) -> anyhow::Result<Figures> {
    let all =
        try_join_all((0..RELAYS).map(|_| bench.worker("relay", "several", n / RELAYS))).await?;
    Ok(Figures {
        messages: all.iter().map(|figures| figures.messages).sum(),
        seconds: all.iter().map(|figures| figures.seconds).fold(0.0, f64::max),
        ..Figures::default()
    })
}
