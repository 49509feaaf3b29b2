//! Live messages in many sources: first alone, then beside a silent server, a source with a slow
//! queue, and one with a large backlog.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::time::Instant;

use anyhow::Context;

use super::add_row;
use super::live::{Delivered, PER_SECOND, Traffic};
use super::tenants::Tenants;
use crate::endpoint::{LIKE_SQS, SLOW_SOURCE};
use crate::figures::{Results, count};
use crate::parts::Bench;
use crate::{cluster, load};

/// The silent server has one database for this many healthy sources.
const HEALTHY_PER_SILENT: u64 = 10;

/// The source with the backlog, as in `backlog.sql`.
const BUSY: &str = "busy";

pub(super) async fn measure(
    bench: &Bench,
    tenants: &Tenants<'_>,
    results: &mut Results,
) -> anyhow::Result<()> {
    let traffic =
        Traffic { tenants, seconds: bench.size(60, 20), busy: None, slow: None, silent: &[] };
    report_calm(&traffic.run().await?, results);

    // The kernel accepts its connections, and nobody reads them.
    let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let silent: Vec<_> =
        (0..tenants.n / HEALTHY_PER_SILENT).map(|n| format!("silent{n}")).collect();
    for name in &silent {
        tenants.list(name, "outbox", server.local_addr()?.port(), name).await?;
    }
    tenants.add_schema(SLOW_SOURCE).await?;
    // The backlog's numbers follow those of the live messages.
    let backlog = traffic.n_messages()..traffic.n_messages() + bench.size(1_000_000, 100_000);
    tenants.servers[0].without_fsync(add_backlog(tenants, &backlog)).await?;

    let traffic = Traffic { busy: Some(BUSY), slow: Some(SLOW_SOURCE), silent: &silent, ..traffic };
    let mut delivered = traffic.run().await?;
    delivered.arrivals.by_number.resize(backlog.end as usize, None);
    check_none_is_lost(tenants, &delivered.arrivals.by_number).await?;
    report_trouble(&traffic, &delivered, results)?;
    report_slow(tenants, results).await
}

/// The others must not be fast only because the slow source is never served.
async fn report_slow(tenants: &Tenants<'_>, results: &mut Results) -> anyhow::Result<()> {
    let sql =
        format!("SELECT 100 * count(dispatched_at)::float8 / count(*) FROM {SLOW_SOURCE}.message");
    let percent = cluster::number(&tenants.client, &sql).await?;
    anyhow::ensure!(percent > 0.0, "the slow source has sent nothing");
    let label = "Messages of the slow source sent meanwhile";
    add_row(results, "trouble_slow_sent_percent", percent, [label, &format!("{percent:.0}%")]);
    Ok(())
}

async fn add_backlog(tenants: &Tenants<'_>, numbers: &Range<u64>) -> anyhow::Result<()> {
    let client = &tenants.client;
    tenants.add_schema(BUSY).await?;
    let [first, last] = [numbers.start, numbers.end - 1].map(u64::cast_signed);
    client.execute(include_str!("backlog.sql"), &[&first, &last]).await?;
    Ok(client.batch_execute("VACUUM ANALYZE busy.message").await?)
}

/// Each message of the backlog must have arrived, or still wait.
async fn check_none_is_lost(
    tenants: &Tenants<'_>,
    arrivals: &[Option<Instant>],
) -> anyhow::Result<()> {
    let mut is_safe: Vec<bool> = arrivals.iter().map(Option::is_some).collect();
    let waiting = "SELECT left(payload, 16) FROM busy.message WHERE dispatched_at IS NULL AND dead_at IS NULL";
    for row in tenants.client.query(waiting, &[]).await? {
        is_safe[load::number_of(row.get(0)).context("a body has no number")?] = true;
    }
    let n_lost = is_safe.iter().filter(|&&is_safe| !is_safe).count();
    anyhow::ensure!(n_lost == 0, "{n_lost} messages are missing");
    Ok(())
}

fn report_calm(delivered: &Delivered, results: &mut Results) {
    let latency = delivered.latency_until(delivered.ended);
    let title = format!("**{PER_SECOND} wakes a second**, 99th percentile");
    for (key, ms, label) in
        [("calm_p99_ms", latency.p99_ms, title.as_str()), ("calm_p50_ms", latency.p50_ms, "Median")]
    {
        add_row(results, key, ms, [label, &format!("{} ms", count(ms))]);
    }
}

/// Counts only the period that had both live traffic and a backlog.
fn report_trouble(
    traffic: &Traffic<'_>,
    delivered: &Delivered,
    results: &mut Results,
) -> anyhow::Result<()> {
    let backlog = &delivered.arrivals.by_number[traffic.n_messages() as usize..];
    let mut end = delivered.ended;
    if backlog.iter().all(Option::is_some) {
        end = end.min(*backlog.iter().flatten().max().context("there is no backlog")?);
    }
    let seconds = (end - delivered.began).as_secs_f64();
    let rate = backlog.iter().flatten().filter(|&&at| at <= end).count() as f64 / seconds;
    let latency = delivered.latency_until(end);

    let title = format!(
        "**The same beside a silent server, a slow source and a backlog of {}**, 99th percentile",
        count(backlog.len() as f64)
    );
    for (key, value, label, unit) in [
        ("p99_ms", latency.p99_ms, title.as_str(), "ms"),
        ("p50_ms", latency.p50_ms, "Median", "ms"),
        ("backlog_per_second", rate, "The backlog drains meanwhile at", "a second"),
        ("peak_mib", delivered.peak_mib, "Peak memory of an instance", "MiB"),
    ] {
        let measured = format!("{} {unit}", count(value));
        add_row(results, &format!("trouble_{key}"), value, [label, &measured]);
    }
    results.note(format!(
        "For the rows with {PER_SECOND} wakes a second, producers commit to random schemas for {seconds:.0} s, and send a wake each \
         time. The backlog is in the same database. Cold starts count, and the endpoint answers in {} ms.",
        LIKE_SQS.as_millis(),
    ));
    Ok(())
}
