//! The measured workloads. Each runs in its own process, and prints its figures as JSON.

mod claims;
mod database;
pub(crate) mod naive;
mod purge;
mod relay;
pub(crate) mod wire;

use std::collections::HashMap;
use std::time::Duration;

use outbox_runtime::{Program, Settings};
use outbox_store::{Schema, Store};
use serde::{Deserialize, Serialize};

use crate::process;

/// Requests in flight, for every worker that sends.
const CONCURRENCY: usize = 16;

/// Messages per claim: the relay's default.
const BATCH: u32 = 500;

/// A worker's task.
#[derive(clap::Args, Debug)]
pub(crate) struct Args {
    kind: Kind,
    /// The database.
    #[arg(long, default_value = "postgres://nowhere/bench")]
    database: String,
    /// The queue.
    #[arg(long, default_value = "https://sqs.us-east-1.amazonaws.com/000000000000/bench")]
    queue: String,
    /// The number of messages to measure, not counting the warm-up.
    #[arg(long, default_value_t = 100_000)]
    messages: u64,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Kind {
    /// Only claims and marks, without sending.
    Database,
    /// Only sends with the SDK, without a database.
    Wire,
    /// The relay.
    Relay,
    /// The relay without a warm-up, until nothing is left.
    Drain,
    /// The naive design with the SDK.
    Naive,
    /// The purge.
    Purge,
}

/// A worker's measurements.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Figures {
    pub(crate) messages: u64,
    pub(crate) seconds: f64,
    /// The worker's own CPU time.
    pub(crate) cpu_seconds: f64,
    pub(crate) claim_p50_ms: f64,
    /// The WAL that the whole server wrote during the measurement.
    pub(crate) wal_bytes: f64,
    pub(crate) peak_rss_mib: f64,
}

impl Figures {
    pub(crate) fn per_second(&self) -> f64 {
        self.messages as f64 / self.seconds
    }

    pub(crate) fn cpu_us_per_message(&self) -> f64 {
        self.cpu_seconds * 1e6 / self.messages as f64
    }

    pub(crate) fn wal_bytes_per_message(&self) -> f64 {
        self.wal_bytes / self.messages as f64
    }
}

pub(crate) async fn run(args: Args) -> anyhow::Result<()> {
    let mut figures = match args.kind {
        Kind::Database => database::run(&args).await?,
        Kind::Wire => wire::run(&args).await?,
        Kind::Relay => relay::run(&args).await?,
        Kind::Drain => relay::drain(&args).await?,
        Kind::Naive => naive::run(&args).await?,
        Kind::Purge => purge::run(&args).await?,
    };
    figures.peak_rss_mib = process::peak_rss_mib("self")?;
    println!("{}", serde_json::to_string(&figures)?);
    Ok(())
}

/// Measures elapsed time, this process's CPU time, and optionally the server's WAL.
struct Stopwatch {
    started: std::time::Instant,
    cpu: Duration,
    wal: f64,
    client: Option<tokio_postgres::Client>,
}

impl Stopwatch {
    async fn start(args: &Args) -> anyhow::Result<Self> {
        let client = crate::cluster::connect(&args.database).await?;
        let wal = crate::cluster::wal_bytes(&client).await?;
        Ok(Self { client: Some(client), wal, ..Self::without_database() })
    }

    fn without_database() -> Self {
        let (started, cpu) = (std::time::Instant::now(), process::cpu_time());
        Self { started, cpu, wal: 0.0, client: None }
    }

    async fn stop(self, messages: u64, claims: &[Duration]) -> anyhow::Result<Figures> {
        let (seconds, cpu) = (self.started.elapsed(), process::cpu_time().saturating_sub(self.cpu));
        let wal = match &self.client {
            Some(client) => crate::cluster::wal_bytes(client).await? - self.wal,
            None => 0.0,
        };
        Ok(Figures {
            messages,
            seconds: seconds.as_secs_f64(),
            cpu_seconds: cpu.as_secs_f64(),
            claim_p50_ms: crate::figures::percentile_ms(claims, 50.0),
            wal_bytes: wal,
            ..Figures::default()
        })
    }
}

/// The settings of a relay function with that database and queue.
fn settings(args: &Args) -> anyhow::Result<Settings> {
    let destinations = serde_json::json!({ crate::load::DESTINATION: args.queue }).to_string();
    let vars = HashMap::from([
        ("OUTBOX_DATABASE_URL", format!("{}?sslmode=disable", args.database)),
        ("OUTBOX_DESTINATIONS", destinations),
        ("OUTBOX_BATCH_SIZE", BATCH.to_string()),
        ("OUTBOX_CONCURRENCY", CONCURRENCY.to_string()),
    ]);
    Ok(Settings::from_vars(Program::Relay, vars)?)
}

/// Builds the store as the relay function does.
fn store(settings: &Settings) -> anyhow::Result<Store> {
    let pool = outbox_runtime::pool(&settings.database)?;
    Ok(Store::new(pool, Schema::new(settings.schema.clone())?).owning_its_pool())
}

/// An SDK configuration that ignores the environment.
fn aws(queue: &str) -> aws_config::SdkConfig {
    use aws_sdk_sqs::config::{Credentials, SharedCredentialsProvider};
    let credentials = Credentials::new("bench", "bench", None, None, "bench");
    aws_config::SdkConfig::builder()
        .behavior_version(aws_config::BehaviorVersion::latest())
        .endpoint_url(queue.split("/000000000000").next().unwrap_or(queue))
        .region(aws_config::Region::from_static("us-east-1"))
        .credentials_provider(SharedCredentialsProvider::new(credentials))
        .build()
}
