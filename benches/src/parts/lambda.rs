//! The relay function as it ships, under Lambda's conditions: a share of a core, a freeze between
//! runs, TLS, and a network.

pub(super) mod purge;
mod scenarios;
mod stack;
mod tables;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;

use self::scenarios::Frozen;
use self::stack::{Stack, Tls};
use super::Bench;
use crate::figures::Results;
use crate::rounds::{Round, Rounds};
use crate::spread::Spread;

/// Frozen instances keep their sessions.
pub(super) const SERVER: &[&str] =
    &["checkpoint_timeout=1h", "max_wal_size=6GB", "max_connections=400"];

const SIZES_MB: [u32; 3] = [128, 256, 1_769];

/// The stacks linger concurrently. This offset keeps their commits and cold starts from coinciding.
const STAGGER: Duration = Duration::from_millis(700);

/// One stack's figures, by name.
type Column = BTreeMap<String, f64>;

/// Every scenario once, on new stacks.
struct Columns {
    /// For each size, and then for each size of the earlier commit.
    columns: Vec<Column>,
    has_late_producers: bool,
}

impl Round for Columns {
    fn has_late_producers(&self) -> bool {
        self.has_late_producers
    }
}

pub(super) async fn run(bench: &Bench) -> anyhow::Result<Results> {
    let tls = Tls::install(&bench.cluster).await?;
    let rounds = Rounds::measure(bench.size(3, 1), async || measure(bench, &tls).await).await?;
    let counted = rounds.counted();
    let spread = |index: usize, name: &str| {
        Spread::of(counted.iter().map(|round| round.columns[index][name]))
    };

    let (table, details) = (tables::for_manual(&spread), Some(tables::for_prices(&spread)));
    let mut results = Results { table, details, ..Results::default() };
    results.count_dropped("lambda", &rounds);
    for (index, column) in counted[0].columns.iter().enumerate() {
        let memory_mb = SIZES_MB[index % SIZES_MB.len()];
        let suffix = if index < SIZES_MB.len() { "" } else { "_baseline" };
        for name in column.keys() {
            results.spread(&format!("lambda_{memory_mb}_{name}{suffix}"), spread(index, name));
        }
    }
    Ok(results)
}

/// The stacks linger concurrently, because they mostly wait. All other scenarios run one at a time.
async fn measure(bench: &Bench, tls: &Tls) -> anyhow::Result<Columns> {
    let mut stacks = Vec::new();
    for checkout in std::iter::once(None).chain(bench.baseline.as_deref().map(Some)) {
        for memory_mb in SIZES_MB {
            stacks.push(Stack::new(&bench.cluster, tls, memory_mb, checkout).await?);
        }
    }
    let (mut columns, mut frozen) = (Vec::new(), Vec::new());
    for stack in &stacks {
        columns.push(Column::from_iter(scenarios::woken(stack, bench.size(15, 3)).await?));
        frozen.push(Frozen::new(stack).await?);
    }
    let lingering = stacks.iter().zip(0..).map(|(stack, n)| scenarios::linger(stack, STAGGER * n));
    let lingered = try_join_all(lingering).await?;
    let mut has_late_producers = lingered.iter().any(|it| it.has_late_producers);
    for ((column, lingered), frozen) in columns.iter_mut().zip(lingered).zip(frozen) {
        column.extend(lingered.figures);
        column.extend(frozen.thaw().await?);
    }
    for (column, stack) in columns.iter_mut().zip(&stacks) {
        let n = (u64::from(stack.memory_mb) * 80).min(50_000);
        column.extend(scenarios::backlog(stack, bench.size(n, n / 10)).await?);
        if stack.checkout.is_none() {
            let requests = scenarios::requests(stack, bench.size(4, 1)).await?;
            column.extend(requests.figures);
            has_late_producers |= requests.has_late_producers;
        }
    }
    Ok(Columns { columns, has_late_producers })
}
