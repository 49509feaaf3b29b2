//! The relay function as the template deploys it, with a database and a queue of its own.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use outbox_tests::Function;
use outbox_tests::tls::{Authority, Certificate, TlsProxy};
use rcgen::PKCS_RSA_SHA256;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio_postgres::Client;

use crate::cluster::{Cluster, number};
use crate::endpoint::{Endpoint, LIKE_SQS};
use crate::link::Link;
use crate::load::{self, Groups};
use crate::parts::earlier;
use crate::process::{main_thread_cpu_seconds, peak_rss_mib};
use crate::programs::Programs;
use crate::traffic::{Deliveries, Producers};
use crate::wake;

/// The template's values with `Linger`.
const LINGER_SECONDS: u64 = 62;
const TIMEOUT: Duration = Duration::from_secs(90);

const MB_OF_A_CORE: u32 = 1_769;

/// A cold start reads all of these.
const SYSTEM_ROOTS: &str = "/etc/ssl/certs/ca-certificates.crt";

/// The share of its CPU time that a function of that size has used in a run. A run's first and last
/// periods have a whole quota although they are shorter, so the result is capped.
pub(super) fn cpu_share(cpu_seconds: f64, run: Duration, memory_mb: u32) -> f64 {
    let cores = f64::from(memory_mb) / f64::from(MB_OF_A_CORE);
    (cpu_seconds / (cores * run.as_secs_f64())).min(1.0)
}

/// The certificate of the database and of AWS, and the files that make a function trust it.
pub(super) struct Tls {
    pub(super) certificate: Certificate,
    ca_file: PathBuf,
    roots_file: PathBuf,
}

impl Tls {
    pub(super) async fn install(cluster: &Cluster) -> anyhow::Result<Self> {
        let authority = Authority::signing_with(&PKCS_RSA_SHA256);
        let certificate = authority.certify("127.0.0.1", &PKCS_RSA_SHA256);
        cluster.offer_tls(&certificate).await?;
        let (ca_file, roots_file) = (cluster.file("ca.pem"), cluster.file("roots.pem"));
        let roots = std::fs::read_to_string(SYSTEM_ROOTS).context(SYSTEM_ROOTS)?;
        std::fs::write(&roots_file, roots + &authority.pem)?;
        std::fs::write(&ca_file, &authority.pem)?;
        Ok(Self { certificate, ca_file, roots_file })
    }

    /// Makes a function reach the database and AWS over TLS, and sign in with IAM.
    pub(super) fn connect(&self, function: &mut Command, database_url: &str, aws_url: &str) {
        function
            .env("SSL_CERT_FILE", &self.roots_file)
            .env("AWS_ENDPOINT_URL", aws_url)
            .env("OUTBOX_DATABASE_CA_FILE", &self.ca_file)
            .env("OUTBOX_DATABASE_URL", format!("{database_url}?sslmode=verify-full"))
            .env("OUTBOX_DATABASE_AUTH", "iam");
    }
}

/// The template's parameter that is switched on.
#[derive(Clone, Copy)]
pub(super) enum Mode {
    Timer,
    WakeUp,
    Linger,
}

pub(super) struct Stack<'a> {
    pub(super) memory_mb: u32,
    /// The checkout of an earlier commit, or `None` for this build.
    pub(super) checkout: Option<&'a Path>,
    cluster: &'a Cluster,
    tls: &'a Tls,
    database: String,
    client: Client,
    endpoint: Endpoint,
    https: TlsProxy,
}

impl<'a> Stack<'a> {
    pub(super) async fn new(
        cluster: &'a Cluster,
        tls: &'a Tls,
        memory_mb: u32,
        checkout: Option<&'a Path>,
    ) -> anyhow::Result<Self> {
        let database = format!("lambda_{memory_mb}_{}", checkout.map_or("now", |_| "then"));
        let client = earlier::database(cluster, &database, checkout).await?;
        load::define_enqueue(&client).await?;
        let endpoint = Endpoint::start(LIKE_SQS)?;
        let https = TlsProxy::to(&endpoint.url, &tls.certificate).await;
        Ok(Self { memory_mb, checkout, cluster, tls, database, client, endpoint, https })
    }

    /// An instance of the function. Its first invocation is a cold start.
    pub(super) async fn instance(&self, mode: Mode) -> anyhow::Result<Instance<'_>> {
        let (database, aws) =
            (Link::to(self.cluster.port).await?, Link::to(self.https.port).await?);
        Ok(Instance { stack: self, mode, database, aws, function: None })
    }

    /// Waits until the relay has marked every message.
    pub(super) async fn settled(&self) -> anyhow::Result<()> {
        let unmarked = "SELECT count(*)::float8 FROM outbox.message WHERE dispatched_at IS NULL";
        while number(&self.client, unmarked).await? > 0.0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    pub(super) async fn load_backlog(&self, n: u64) -> anyhow::Result<()> {
        load::backlog(&self.client, n, Groups::None).await
    }

    /// Commits messages at random moments, and waits until all have arrived.
    pub(super) async fn traffic(&self, rate: u64, seconds: u64) -> anyhow::Result<Deliveries> {
        let url = self.cluster.url(&self.database);
        let producers = Producers::connect(&url, rate, Groups::None).await?.irregular();
        let deliveries = producers.run(Instant::now(), seconds, &self.endpoint).await?;
        deliveries.require_all().with_context(|| self.database.clone())?;
        Ok(deliveries)
    }
}

pub(super) struct Instance<'a> {
    stack: &'a Stack<'a>,
    mode: Mode,
    database: Link,
    aws: Link,
    function: Option<Function>,
}

/// One invocation. Round trips and sign-ins are counted only for the database.
pub(super) struct Run {
    pub(super) billed_ms: f64,
    pub(super) round_trips: f64,
    pub(super) sign_ins: f64,
}

/// A woken run, and the latency of its message.
pub(super) struct Woken {
    pub(super) run: Run,
    pub(super) latency_ms: f64,
}

impl Instance<'_> {
    pub(super) async fn timer(&mut self) -> anyhow::Result<Run> {
        self.invoke(&json!({})).await
    }

    /// A timer run that finds `n` messages.
    pub(super) async fn backlog(&mut self, n: u64) -> anyhow::Result<Run> {
        self.stack.load_backlog(n).await?;
        self.send_backlog(n).await
    }

    /// A timer run that must send the `n` messages of [`Stack::load_backlog`].
    pub(super) async fn send_backlog(&mut self, n: u64) -> anyhow::Result<Run> {
        let run = self.timer().await?;
        let n_sent = self.stack.endpoint.collect(n, Instant::now()).await.n_messages;
        ensure!(n_sent == n, "a timer run sent {n_sent} of {n} messages");
        Ok(run)
    }

    /// Commits one message, and wakes the function.
    pub(super) async fn wake(&mut self) -> anyhow::Result<Woken> {
        let Stack { client, endpoint, .. } = self.stack;
        let began = Instant::now();
        client.execute("SELECT bench_enqueue($1, NULL)", &[&load::numbered_body(0)]).await?;
        let run = self.invoke(&wake::event()?).await?;
        let arrived = endpoint.collect(1, Instant::now()).await.by_number.pop().flatten();
        let latency = arrived.context("a woken run did not send its message")? - began;
        Ok(Woken { run, latency_ms: latency.as_secs_f64() * 1e3 })
    }

    pub(super) fn peak_mib(&self) -> anyhow::Result<f64> {
        peak_rss_mib(&self.process_id()?)
    }

    pub(super) fn cpu_seconds(&self) -> anyhow::Result<f64> {
        main_thread_cpu_seconds(&self.process_id()?)
    }

    fn process_id(&self) -> anyhow::Result<String> {
        Ok(self.function.as_ref().context("it has not run")?.process.id().to_string())
    }

    /// Lambda bills the start too.
    async fn invoke(&mut self, event: &Value) -> anyhow::Result<Run> {
        let began = Instant::now();
        let function = match self.function.take() {
            Some(function) => function,
            None => Function::start(self.command()?).await,
        };
        let function = self.function.insert(function);
        let answer = function.invoke_throttled(event, TIMEOUT).await;
        answer
            .with_context(|| format!("a run crashed or timed out: {}", function.process.output()))?
            .map_err(|it| anyhow!("a run failed: {it}"))?;
        Ok(Run {
            billed_ms: began.elapsed().as_secs_f64() * 1e3,
            round_trips: self.database.take_round_trips().into(),
            sign_ins: self.database.take_connections().into(),
        })
    }

    fn command(&self) -> anyhow::Result<Command> {
        let Stack { memory_mb, checkout, tls, database, endpoint, .. } = self.stack;
        let aws = format!("https://127.0.0.1:{}", self.aws.port);
        let queue = |name| format!("{aws}/000000000000/{name}");
        let url = format!("postgres://postgres@127.0.0.1:{}/{database}", self.database.port);
        // As in a real stack, all instances have the same target. Requests still go to `aws`.
        let programs = Programs::new(&url, endpoint, &endpoint.queue_url()).of_checkout(*checkout);
        let mut command = programs.shipped_relay()?;
        tls.connect(&mut command, &url, &aws);
        command.envs([
            ("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", memory_mb.to_string().as_str()),
            ("AWS_LAMBDA_LOG_FORMAT", "JSON"),
            ("OUTBOX_METRICS_NAMESPACE", "Outbox"),
            ("OUTBOX_PROBE_QUEUE_URL", &queue("probe")),
        ]);
        command.envs(match self.mode {
            Mode::Timer => None,
            Mode::WakeUp => Some(("OUTBOX_WAKE_QUEUE_URL", queue("wake"))),
            Mode::Linger => Some(("OUTBOX_LINGER_SECONDS", LINGER_SECONDS.to_string())),
        });
        Ok(command)
    }
}
