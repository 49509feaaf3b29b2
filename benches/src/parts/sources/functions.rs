//! Runs the relay function as Lambda does: an invocation takes an idle instance, or else starts
//! one.

use std::cell::RefCell;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::future::try_join_all;
use outbox_tests::Function;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio_util::sync::CancellationToken;

use crate::endpoint::Endpoint;
use crate::process::peak_rss_mib;
use crate::programs::Programs;

/// Wakes in one invocation, and woken invocations at once.
const BATCH: usize = 10;
const AT_ONCE: usize = 10;

const TIMEOUT: Duration = Duration::from_mins(1);

/// The event with which the wake queue invokes the function.
pub(crate) fn wake_event(bodies: &[String]) -> anyhow::Result<Value> {
    let attributes = json!({ "SentTimestamp": UNIX_EPOCH.elapsed()?.as_millis().to_string() });
    let record = |body| json!({ "eventSource": "aws:sqs", "body": body, "attributes": attributes });
    Ok(json!({ "Records": bodies.iter().map(record).collect::<Vec<_>>() }))
}

pub(crate) struct Functions {
    programs: Programs,
    idle: RefCell<Vec<Function>>,
}

impl Functions {
    pub(super) fn new(programs: Programs) -> Self {
        Self { programs, idle: RefCell::default() }
    }

    /// The instances send their own wakes to the endpoint.
    pub(crate) fn with_wake_ups(programs: Programs, endpoint: &Endpoint) -> Self {
        Self::new(programs.with("OUTBOX_WAKE_QUEUE_URL", &(endpoint.queue_url() + "_wakes")))
    }

    /// An invocation by the timer. Returns its report.
    pub(super) async fn sweep(&self) -> anyhow::Result<Value> {
        self.invoke(&json!({})).await
    }

    /// An invocation by the wake queue. Returns its report.
    pub(crate) async fn wake(&self, bodies: &[String]) -> anyhow::Result<Value> {
        self.invoke(&wake_event(bodies)?).await
    }

    /// Hands out the queue's wakes until `stop`, and lets the last invocations finish.
    pub(super) async fn serve(
        &self,
        queue: UnboundedReceiver<String>,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        let queue = Mutex::new(queue);
        let receive = async || {
            let mut bodies = Vec::new();
            queue.lock().await.recv_many(&mut bodies, BATCH).await;
            bodies
        };
        let poll = async |_| {
            while let Some(bodies) = stop.run_until_cancelled(receive()).await {
                self.wake(&bodies).await?;
            }
            anyhow::Ok(())
        };
        try_join_all((0..AT_ONCE).map(poll)).await.map(drop)
    }

    /// The most memory that any of the idle instances has held.
    pub(super) fn peak_mib(&self) -> anyhow::Result<f64> {
        let higher = |peak: f64, function: &Function| {
            Ok(peak.max(peak_rss_mib(&function.process.id().to_string())?))
        };
        self.idle.borrow().iter().try_fold(0.0, higher)
    }

    async fn invoke(&self, event: &Value) -> anyhow::Result<Value> {
        let idle = self.idle.borrow_mut().pop();
        let function = match idle {
            Some(function) => function,
            None => Function::start(self.programs.command("relay")?).await,
        };
        let answer = function.try_invoke(event, TIMEOUT).await;
        self.idle.borrow_mut().push(function);
        match answer {
            Some(Ok(report)) => Ok(report),
            Some(Err(error)) => anyhow::bail!("an invocation failed: {error}"),
            None => anyhow::bail!("an invocation crashed or timed out"),
        }
    }
}
