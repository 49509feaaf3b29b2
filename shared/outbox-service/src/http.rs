//! `--listen`: serves `/metrics`, `/livez` and `/readyz` from memory. Nothing here can reach the
//! database.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::TokioIo;
use outbox_runtime::advice::Failure;
use prometheus_client::encoding::prometheus_text;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::health::Heartbeat;
use crate::metrics::PrometheusMetrics;
use crate::own_thread;

/// The limit leaves file descriptors for the relay's own connections. Further clients wait.
const MAX_CONNECTIONS: usize = 256;

/// For one request and its response, as long as Prometheus waits by default. A connection serves
/// only one request.
const TIME_LIMIT: Duration = Duration::from_secs(10);

const RETRY_PAUSE: Duration = Duration::from_millis(100);

const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

#[derive(Clone)]
struct Pages {
    heartbeat: Heartbeat,
    metrics: Arc<PrometheusMetrics>,
}

/// Answers until the process ends.
pub(crate) fn listen(
    address: SocketAddr,
    heartbeat: Heartbeat,
    metrics: Arc<PrometheusMetrics>,
) -> Result<(), Failure> {
    let cannot = |error| Failure::usage(format!("cannot listen on --listen {address}: {error}"));
    let listener = std::net::TcpListener::bind(address).map_err(cannot)?;
    listener.set_nonblocking(true).map_err(cannot)?;
    let address = listener.local_addr().map_err(cannot)?;
    tracing::info!(%address, "serving /metrics, /livez and /readyz");
    own_thread::spawn(async move || {
        let listener = TcpListener::from_std(listener).expect("the runtime has I/O");
        accept(listener, Pages { heartbeat, metrics }).await;
    })
}

async fn accept(listener: TcpListener, pages: Pages) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Ok((stream, _)) => drop(connections.spawn(serve(stream, pages.clone()))),
                Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn serve(stream: TcpStream, pages: Pages) {
    let service = service_fn(move |request: hyper::Request<_>| {
        std::future::ready(Ok::<_, Infallible>(
            pages.respond(request.method(), request.uri().path()),
        ))
    });
    let connection =
        http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), service);
    // An error here is the client's: it is slow, has gone away or doesn't speak HTTP.
    _ = tokio::time::timeout(TIME_LIMIT, connection).await;
}

impl Pages {
    fn respond(&self, method: &Method, path: &str) -> Response<Full<Bytes>> {
        if method != Method::GET && method != Method::HEAD {
            let mut refusal = response(StatusCode::METHOD_NOT_ALLOWED, PLAIN_TEXT, "use GET\n");
            refusal.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return refusal;
        }
        let state = self.heartbeat.state(Instant::now());
        let health_check = |passes| {
            let status = if passes { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            response(status, PLAIN_TEXT, state.sentence() + "\n")
        };
        match path {
            "/metrics" => {
                response(StatusCode::OK, prometheus_text::CONTENT_TYPE, self.metrics.text())
            }
            "/livez" => health_check(state.is_alive()),
            "/readyz" => health_check(state.is_ready()),
            _ => response(StatusCode::NOT_FOUND, PLAIN_TEXT, "try /metrics, /livez or /readyz\n"),
        }
    }
}

fn response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
