//! A bench's report: the medians of the rounds, and notes on their limits.

use std::time::Duration;

use outbox_ops::{BenchServer, LeftOver};
use serde::Serialize;

use super::load::BenchLoad;
use super::rounds::{BenchRound, Measurements, Throughput};
use crate::output::{hanging, table, width};

const NOT_MEASURED: &str =
    "not measured: SQS and SNS, the network to them, request signing and Lambda";

/// From this round trip on, the network shows in the figures. A claim and a mark each make two.
const FAR_MS: f64 = 1.0;

/// What `outbox bench` answers.
#[derive(Debug, Serialize)]
pub(crate) struct BenchReport {
    server: ServerFigures,
    load: LoadFigures,
    /// The statements of a claim and a mark, one after another.
    database: StatementFigures,
    /// The whole relay, from its first scan to its last, with several claims at once.
    relay: RelayFigures,
    /// The median of each round's own ratio, because other load affects both parts of a round
    /// alike.
    relay_over_database: f64,
    rounds: Vec<RoundFigures>,
    notes: Vec<String>,
    left_over: Vec<LeftOverSchema>,
}

#[derive(Debug, Serialize)]
struct ServerFigures {
    version: String,
    synchronous_commit: String,
    fsync: String,
    full_page_writes: String,
    round_trip_p50_ms: f64,
}

#[derive(Debug, Serialize)]
struct LoadFigures {
    messages: u32,
    payload_bytes: u32,
    groups: u32,
    batch_size: u32,
    rounds: u32,
}

#[derive(Debug, Serialize)]
struct StatementFigures {
    messages_per_second: f64,
    claim_p50_ms: f64,
    claim_p99_ms: f64,
    mark_p50_ms: f64,
    mark_p99_ms: f64,
    wal_bytes_per_message: Option<f64>,
}

#[derive(Debug, Serialize)]
struct RelayFigures {
    messages_per_second: f64,
    wal_bytes_per_message: Option<f64>,
}

#[derive(Debug, Serialize)]
struct RoundFigures {
    database: Part<StatementFigures>,
    relay: Part<RelayFigures>,
    /// Other clients' writing transactions during the database's part. Absent if the server doesn't
    /// report them.
    other_transactions: Option<u64>,
}

#[derive(Debug, Serialize)]
struct Part<T> {
    dispatched: u64,
    #[serde(flatten)]
    figures: T,
}

#[derive(Debug, Serialize)]
struct LeftOverSchema {
    schema: String,
    bytes: u64,
    drop_statement: String,
}

impl BenchReport {
    pub(crate) fn new(
        server: BenchServer,
        load: &BenchLoad,
        measured: &Measurements,
        left_over: Vec<LeftOver>,
    ) -> Self {
        let round_trip_p50_ms = percentile_ms(&measured.round_trips, 50);
        let notes = notes(&server, round_trip_p50_ms, measured);
        let BenchServer { version, synchronous_commit, fsync, full_page_writes, .. } = server;
        let &BenchLoad { messages, payload_bytes, groups, batch_size, rounds } = load;
        let rounds_of: Vec<RoundFigures> = measured.rounds.iter().map(RoundFigures::new).collect();
        let ratio = |round: &RoundFigures| {
            round.relay.figures.messages_per_second / round.database.figures.messages_per_second
        };

        Self {
            server: ServerFigures {
                version,
                synchronous_commit,
                fsync,
                full_page_writes,
                round_trip_p50_ms,
            },
            load: LoadFigures { messages, payload_bytes, groups, batch_size, rounds },
            database: StatementFigures {
                messages_per_second: of_database(&rounds_of, |it| it.messages_per_second),
                claim_p50_ms: of_database(&rounds_of, |it| it.claim_p50_ms),
                claim_p99_ms: of_database(&rounds_of, |it| it.claim_p99_ms),
                mark_p50_ms: of_database(&rounds_of, |it| it.mark_p50_ms),
                mark_p99_ms: of_database(&rounds_of, |it| it.mark_p99_ms),
                wal_bytes_per_message: all_or_none(
                    rounds_of.iter().map(|it| it.database.figures.wal_bytes_per_message),
                ),
            },
            relay: RelayFigures {
                messages_per_second: median(
                    rounds_of.iter().map(|it| it.relay.figures.messages_per_second),
                ),
                wal_bytes_per_message: all_or_none(
                    rounds_of.iter().map(|it| it.relay.figures.wal_bytes_per_message),
                ),
            },
            relay_over_database: rounded(median(rounds_of.iter().map(ratio))),
            rounds: rounds_of,
            notes,
            left_over: left_over.into_iter().map(LeftOverSchema::from).collect(),
        }
    }

    /// For people.
    pub(crate) fn text(&self) -> String {
        let Self { server, load, database, relay, .. } = self;
        let groups = match load.groups {
            0 => "without message groups".to_owned(),
            1 => "in 1 message group".to_owned(),
            n => format!("in {n} message groups"),
        };
        let plural = if load.rounds == 1 { "" } else { "s" };
        let header = format!(
            "Postgres {}\n\
             synchronous_commit {}, round trip {} ms\n\
             {} round{plural} of {} messages of {} bytes {groups}, claims of {}",
            server.version,
            server.synchronous_commit,
            server.round_trip_p50_ms,
            load.rounds,
            load.messages,
            load.payload_bytes,
            load.batch_size,
        );

        let rate = |rate: f64| format!("{rate:.0}");
        let ms = |ms: f64| format!("{ms:.1}");
        let wal =
            |bytes: Option<f64>| bytes.map_or_else(|| "-".to_owned(), |it| format!("{it:.0}"));
        let none = || "-".to_owned();
        let rows = [
            ("messages/s", rate(database.messages_per_second), rate(relay.messages_per_second)),
            ("claim p50 ms", ms(database.claim_p50_ms), none()),
            ("claim p99 ms", ms(database.claim_p99_ms), none()),
            ("mark p50 ms", ms(database.mark_p50_ms), none()),
            ("mark p99 ms", ms(database.mark_p99_ms), none()),
            (
                "WAL bytes/message",
                wal(database.wal_bytes_per_message),
                wal(relay.wal_bytes_per_message),
            ),
        ];
        let rows = rows.map(|(name, database, relay)| vec![name.to_owned(), database, relay]);
        let figures = table(&["", "database alone", "relay"], rows);

        let mut parts = vec![header, figures, self.ratio_text()];
        parts.extend(self.notes.iter().map(|note| hanging("note: ", note, width())));
        parts.join("\n")
    }

    /// The ratio, and how far the rounds lie apart if there are several.
    fn ratio_text(&self) -> String {
        let ratio = self.relay_over_database;
        let why = if ratio > 1.0 { " (the relay overlaps its claims and marks)" } else { "" };
        let line = format!("relay/database: {ratio:.2}{why}");
        if self.rounds.len() < 2 {
            return line;
        }
        let spread = |rate: fn(&RoundFigures) -> f64| {
            let lowest = self.rounds.iter().map(rate).fold(f64::INFINITY, f64::min);
            let highest = self.rounds.iter().map(rate).fold(0.0, f64::max);
            format!("{lowest:.0} to {highest:.0}")
        };
        format!(
            "{line}\nslowest to fastest round: database {}, relay {} messages/s",
            spread(|it| it.database.figures.messages_per_second),
            spread(|it| it.relay.figures.messages_per_second),
        )
    }
}

impl RoundFigures {
    fn new(round: &BenchRound) -> Self {
        let figures = StatementFigures {
            messages_per_second: rate(&round.database),
            claim_p50_ms: percentile_ms(&round.claims, 50),
            claim_p99_ms: percentile_ms(&round.claims, 99),
            mark_p50_ms: percentile_ms(&round.marks, 50),
            mark_p99_ms: percentile_ms(&round.marks, 99),
            wal_bytes_per_message: wal(&round.database),
        };
        let whole = RelayFigures {
            messages_per_second: rate(&round.relay),
            wal_bytes_per_message: wal(&round.relay),
        };
        Self {
            database: Part { dispatched: round.database.dispatched, figures },
            relay: Part { dispatched: round.relay.dispatched, figures: whole },
            other_transactions: round.other_transactions,
        }
    }
}

impl From<LeftOver> for LeftOverSchema {
    fn from(LeftOver { name, bytes, drop_statement }: LeftOver) -> Self {
        Self { schema: name, bytes, drop_statement }
    }
}

/// Caveats for reading the figures.
fn notes(server: &BenchServer, round_trip_ms: f64, measured: &Measurements) -> Vec<String> {
    let mut notes = vec![NOT_MEASURED.to_owned()];
    notes.push(
        "other load on this machine or the server affects the results, so compare figures only \
         within one run"
            .to_owned(),
    );

    if cfg!(debug_assertions) {
        notes.push(
            "this is a debug build, which is several times slower. For real figures, use cargo \
             build --release -p outbox-admin"
                .to_owned(),
        );
    }
    if round_trip_ms >= FAR_MS {
        notes.push(format!(
            "a round trip to the server takes {round_trip_ms} ms; each claim and each mark needs \
             two"
        ));
    }
    if server.synchronous_commit != "on" || server.fsync != "on" {
        notes.push(format!(
            "synchronous_commit is {} and fsync is {}; commits are slower with both on",
            server.synchronous_commit, server.fsync
        ));
    }
    if !server.missing_roles.is_empty() {
        notes.push(format!(
            "the bench created the roles {} and left them in place, with no members",
            server.missing_roles.join(", ")
        ));
    }

    let others: Option<u64> = measured.rounds.iter().map(|round| round.other_transactions).sum();
    match others {
        None => notes.push("the server does not report how much WAL it writes".to_owned()),
        // Autovacuum writes a little on an idle server too.
        Some(n_others) if n_others > 10 * measured.rounds.len() as u64 => {
            notes.push(format!("the WAL figures include {n_others} transactions by other clients"));
        }
        Some(_) => {}
    }
    notes
}

fn of_database(rounds: &[RoundFigures], figure: fn(&StatementFigures) -> f64) -> f64 {
    median(rounds.iter().map(|round| figure(&round.database.figures)))
}

#[expect(
    clippy::cast_precision_loss,
    reason = "a count of messages or bytes, shown to three places"
)]
fn rate(drained: &Throughput) -> f64 {
    rounded(drained.dispatched as f64 / drained.time.as_secs_f64())
}

#[expect(
    clippy::cast_precision_loss,
    reason = "a count of messages or bytes, shown to three places"
)]
fn wal(drained: &Throughput) -> Option<f64> {
    drained.wal_bytes.map(|bytes| rounded(bytes as f64 / drained.dispatched as f64))
}

/// That percentile in milliseconds, or 0 without any times.
fn percentile_ms(times: &[Duration], percent: usize) -> f64 {
    let mut sorted = times.to_vec();
    sorted.sort_unstable();
    let place = (sorted.len() * percent).div_ceil(100).max(1) - 1;
    sorted.get(place).map_or(0.0, |time| rounded(time.as_secs_f64() * 1_000.0))
}

/// The middle one, or the mean of the two in the middle; 0 if there is none.
fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_unstable_by(f64::total_cmp);
    match (sorted.len() / 2, sorted.len() % 2) {
        (0, 0) => 0.0,
        (middle, 0) => rounded(f64::midpoint(sorted[middle - 1], sorted[middle])),
        (middle, _) => sorted[middle],
    }
}

/// The median, if all are known.
fn all_or_none(values: impl Iterator<Item = Option<f64>>) -> Option<f64> {
    let known: Option<Vec<f64>> = values.collect();
    known.map(|known| median(known.into_iter()))
}

/// To three places.
fn rounded(value: f64) -> f64 {
    (value * 1_000.0).round() / 1_000.0
}
