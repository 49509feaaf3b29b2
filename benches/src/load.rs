//! Generates the benchmark's messages. Payloads have 300 bytes by default.

use std::sync::LazyLock;

use tokio_postgres::Client;
use uuid::Uuid;

pub(crate) const PAYLOAD_BYTES: usize = 300;

/// The only destination.
pub(crate) const DESTINATION: &str = "bench";

/// How messages are spread over groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Groups {
    None,
    /// This many groups, which take turns.
    InTurn(u64),
    /// A new group for each message.
    Each,
}

impl Groups {
    pub(crate) const THOUSAND: Self = Self::InTurn(1_000);

    pub(crate) fn of_message(self, number: u64) -> Option<String> {
        match self {
            Self::None => None,
            Self::InTurn(n_groups) => Some(format!("group-{}", number % n_groups)),
            Self::Each => Some(Uuid::new_v4().to_string()),
        }
    }

    /// For the page.
    pub(crate) fn label(self) -> String {
        match self {
            Self::None => "none".to_owned(),
            Self::InTurn(n_groups) => crate::numbers::count(n_groups as f64),
            Self::Each => "one for each message".to_owned(),
        }
    }

    /// For the name of a figure.
    pub(crate) fn key(self) -> String {
        match self {
            Self::None => "no_groups".to_owned(),
            Self::InTurn(n_groups) => format!("{n_groups}_groups"),
            Self::Each => "group_each".to_owned(),
        }
    }
}

/// A body that starts with a number, by which the endpoint recognises the message.
pub(crate) fn numbered_body(number: u64) -> String {
    static FILLER: LazyLock<String> = LazyLock::new(|| incompressible(PAYLOAD_BYTES as u64));
    let mut body = format!("#{number} {}", *FILLER);
    body.truncate(PAYLOAD_BYTES);
    body
}

pub(crate) fn number_of(body: &str) -> Option<usize> {
    body.strip_prefix('#')?.split_once(' ')?.0.parse().ok()
}

/// Defines the function through which the benchmark enqueues. Each peer defines its own.
pub(crate) async fn define_enqueue(client: &Client) -> anyhow::Result<()> {
    Ok(client.batch_execute(include_str!("load.sql")).await?)
}

/// Enqueues the messages numbered 0 to `n - 1`, with `bench_enqueue`.
pub(crate) async fn backlog(client: &Client, n: u64, groups: Groups) -> anyhow::Result<()> {
    let sql =
        "SELECT bench_enqueue(body, name) FROM unnest($1::text[], $2::text[]) AS m (body, name)";
    let numbers: Vec<u64> = (0..n).collect();
    for numbers in numbers.chunks(1_000) {
        let bodies: Vec<_> = numbers.iter().map(|&number| numbered_body(number)).collect();
        let names: Vec<_> = numbers.iter().map(|&number| groups.of_message(number)).collect();
        client.execute(sql, &[&bodies, &names]).await?;
    }
    Ok(client.batch_execute("VACUUM ANALYZE").await?)
}

/// Calls `outbox.enqueue` `n` times, with a payload of `size` bytes that Postgres cannot compress.
pub(crate) async fn enqueue(client: &Client, n: u64, size: u64) -> anyhow::Result<()> {
    let payload = incompressible(size);
    let sql = "SELECT count(outbox.enqueue($1, 'order.placed.v1', $2)) FROM generate_series(1, $3::bigint)";
    client.execute(sql, &[&DESTINATION, &payload, &i64::try_from(n)?]).await?;
    Ok(())
}

pub(crate) fn incompressible(size: u64) -> String {
    (0..size).map(|_| fastrand::alphanumeric()).collect()
}
