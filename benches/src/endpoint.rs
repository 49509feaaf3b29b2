//! A mock of SQS that notes when each message arrives. It accepts every message, and ignores wakes.
//!
//! It does as little as it can, to leave the CPUs to the program that is measured.

use std::borrow::Cow;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context;
use aws_sdk_sqs::config::{Credentials, SharedCredentialsProvider};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};
use uuid::Uuid;

use crate::load::{self, Groups};

/// About what SQS takes to answer a request from its own region.
pub(crate) const LIKE_SQS: Duration = Duration::from_millis(20);

/// Serves on a thread of its own until it is dropped.
pub(crate) struct Endpoint {
    pub(crate) url: String,
    server: Arc<Server>,
    _stop: DropGuard,
}

/// The arrivals of the messages whose bodies have a number. A duplicate doesn't count.
#[derive(Default)]
pub(crate) struct Arrivals {
    pub(crate) by_number: Vec<Option<Instant>>,
    pub(crate) n_messages: u64,
    pub(crate) n_requests: u64,
}

impl Endpoint {
    /// It answers each request after `delay`.
    pub(crate) fn start(delay: Duration) -> anyhow::Result<Self> {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let url = format!("http://{}", listener.local_addr()?);
        let server = Arc::new(Server { delay, arrivals: Mutex::default() });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let stop = CancellationToken::new();
        let serve = stop.clone().run_until_cancelled_owned(Arc::clone(&server).serve(listener));
        std::thread::spawn(move || {
            if let Some(Err(error)) = runtime.block_on(serve) {
                eprintln!("bench: the endpoint failed: {error:#}");
            }
        });
        Ok(Self { url, server, _stop: stop.drop_guard() })
    }

    pub(crate) fn queue_url(&self) -> String {
        format!("{}/000000000000/bench", self.url)
    }

    /// Messages with groups go to a FIFO queue.
    pub(crate) fn queue_for(&self, groups: Groups) -> String {
        if groups == Groups::None { self.queue_url() } else { self.queue_url() + ".fifo" }
    }

    /// Waits for `n_messages`, but not beyond the deadline. Returns what has arrived, and starts a
    /// new count.
    pub(crate) async fn collect(&self, n_messages: u64, deadline: Instant) -> Arrivals {
        while self.server.arrivals().n_messages < n_messages && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        std::mem::take(&mut self.server.arrivals())
    }
}

/// An SDK configuration for the endpoint of that queue. It ignores the environment.
pub(crate) fn sdk_config(queue_url: &str) -> aws_config::SdkConfig {
    let credentials = Credentials::new("bench", "bench", None, None, "bench");
    aws_config::SdkConfig::builder()
        .behavior_version(aws_config::BehaviorVersion::latest())
        .endpoint_url(queue_url.split("/000000000000").next().unwrap_or(queue_url))
        .region(aws_config::Region::from_static("us-east-1"))
        .credentials_provider(SharedCredentialsProvider::new(credentials))
        .build()
}

impl Arrivals {
    /// Messages a second, from `began` to the last arrival.
    pub(crate) fn per_second_since(&self, began: Instant) -> anyhow::Result<f64> {
        let last = self.by_number.iter().flatten().max().context("no message has arrived")?;
        Ok(self.n_messages as f64 / last.duration_since(began).as_secs_f64())
    }

    fn note_request(&mut self, numbers: impl Iterator<Item = usize>, now: Instant) {
        self.n_requests += 1;
        for number in numbers {
            if self.by_number.len() <= number {
                self.by_number.resize(number + 1, None);
            }
            if self.by_number[number].is_none() {
                self.by_number[number] = Some(now);
                self.n_messages += 1;
            }
        }
    }
}

struct Server {
    delay: Duration,
    arrivals: Mutex<Arrivals>,
}

impl Server {
    fn arrivals(&self) -> MutexGuard<'_, Arrivals> {
        self.arrivals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn serve(self: Arc<Self>, listener: std::net::TcpListener) -> anyhow::Result<()> {
        let listener = TcpListener::from_std(listener)?;
        loop {
            let (stream, _) = listener.accept().await?;
            stream.set_nodelay(true)?;
            let server = Arc::clone(&self);
            tokio::spawn(async move {
                // An error here only means that the sender disconnected.
                let _ = hyper::server::conn::http1::Builder::new()
                    .serve_connection(TokioIo::new(stream), service_fn(|it| server.answer(it)))
                    .await;
            });
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> Result<Answer, Infallible> {
        let answer = self.take(request).await.unwrap_or_else(|error| {
            let mut refusal = Response::new(Full::new(Bytes::from(format!("{error:#}"))));
            *refusal.status_mut() = hyper::StatusCode::BAD_REQUEST;
            refusal
        });
        if !self.delay.is_zero() {
            tokio::time::sleep(self.delay).await;
        }
        Ok(answer)
    }

    async fn take(&self, request: Request<Incoming>) -> anyhow::Result<Answer> {
        let operation = request.headers().get("x-amz-target").context("no x-amz-target")?;
        let operation = operation.clone();
        let body = request.into_body().collect().await?.to_bytes();
        let body = match operation.as_bytes() {
            b"AmazonSQS.SendMessageBatch" => self.take_batch(&serde_json::from_slice(&body)?)?,
            b"AmazonSQS.SendMessage" => {
                let wake: Wake = serde_json::from_slice(&body)?;
                serde_json::to_vec(&accept("wake", &wake.message_body))?
            }
            _ => anyhow::bail!("{operation:?} is not served"),
        };
        let mut response = Response::new(Full::new(Bytes::from(body)));
        let json = hyper::header::HeaderValue::from_static("application/x-amz-json-1.0");
        response.headers_mut().insert(hyper::header::CONTENT_TYPE, json);
        Ok(response)
    }

    fn take_batch(&self, batch: &Batch<'_>) -> anyhow::Result<Vec<u8>> {
        anyhow::ensure!(batch.entries.len() <= 10, "a request has at most ten entries");
        let accepted = &batch.entries;
        let numbers = accepted.iter().filter_map(|entry| load::number_of(&entry.message_body));
        self.arrivals().note_request(numbers, Instant::now());
        let successful = accepted.iter().map(|it| accept(it.id, &it.message_body)).collect();
        Ok(serde_json::to_vec(&BatchResponse { successful, failed: [] })?)
    }
}

type Answer = Response<Full<Bytes>>;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Wake {
    message_body: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Batch<'a> {
    #[serde(borrow)]
    entries: Vec<Entry<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry<'a> {
    id: &'a str,
    #[serde(borrow)]
    message_body: Cow<'a, str>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct BatchResponse<'a> {
    successful: Vec<Accepted<'a>>,
    failed: [(); 0],
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Accepted<'a> {
    id: &'a str,
    message_id: String,
    #[serde(rename = "MD5OfMessageBody")]
    md5_of_message_body: String,
}

fn accept<'a>(id: &'a str, body: &str) -> Accepted<'a> {
    let md5 = Md5::digest(body.as_bytes());
    let md5_of_message_body = format!("{:032x}", u128::from_be_bytes(md5.into()));
    Accepted { id, message_id: Uuid::new_v4().to_string(), md5_of_message_body }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duplicate_does_not_raise_the_rate() {
        let began = Instant::now();
        let mut arrivals = Arrivals::default();
        arrivals.note_request([3, 0].into_iter(), began + Duration::from_secs(1));
        arrivals.note_request([0].into_iter(), began + Duration::from_secs(5));
        assert_eq!(arrivals.n_messages, 2);
        assert_eq!(arrivals.per_second_since(began).ok(), Some(2.0));
    }
}
