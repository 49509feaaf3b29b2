//! The relay function's `AWS_ENDPOINT_URL`. `SendMessage` goes to the wake queue, and all else to
//! the slot's proxy.
//!
//! Each incoming connection gets its own connection to the proxy, and closes with it. So the
//! proxy's faults still reach the relay.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response, client, server};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use uuid::Uuid;

use super::{Outcome, WakeQueue};

/// Listens until the campaign ends. Returns the port.
pub(crate) async fn start(queue: Arc<WakeQueue>, proxy_port: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let port = listener.local_addr().expect("a listener has an address").port();
    tokio::spawn(async move {
        loop {
            if let Ok((relay, _)) = listener.accept().await {
                tokio::spawn(serve(relay, Arc::clone(&queue), proxy_port));
            }
        }
    });
    port
}

/// An error closes the relay's connection.
async fn serve(relay: TcpStream, queue: Arc<WakeQueue>, proxy_port: u16) -> anyhow::Result<()> {
    let proxy = TcpStream::connect(("127.0.0.1", proxy_port)).await?;
    proxy.set_nodelay(true)?;
    relay.set_nodelay(true)?;
    let (proxy, to_proxy) = client::conn::http1::handshake(TokioIo::new(proxy)).await?;
    let proxy = Arc::new(Mutex::new(proxy));
    let service = service_fn(move |request: Request<Incoming>| {
        let (proxy, queue) = (Arc::clone(&proxy), Arc::clone(&queue));
        async move {
            let (head, body) = request.into_parts();
            let body = body.collect().await?.to_bytes();
            if head.headers.get("x-amz-target").is_some_and(|t| t == "AmazonSQS.SendMessage") {
                return send_message(&queue, &serde_json::from_slice(&body)?);
            }
            let mut proxy = proxy.lock().await;
            proxy.ready().await?;
            let response = proxy.send_request(Request::from_parts(head, Full::new(body))).await?;
            let (head, body) = response.into_parts();
            Ok(Response::from_parts(head, Full::new(body.collect().await?.to_bytes())))
        }
    });
    let mut to_relay = Box::pin(
        server::conn::http1::Builder::new().serve_connection(TokioIo::new(relay), service),
    );
    tokio::select! {
        ended = &mut to_relay => return Ok(ended?),
        _ = to_proxy => {}
    }
    // Pass on a response that arrived just before the proxy closed.
    to_relay.as_mut().graceful_shutdown();
    Ok(to_relay.await?)
}

fn send_message(queue: &WakeQueue, request: &Value) -> anyhow::Result<Response<Full<Bytes>>> {
    let delay = Duration::from_secs(request["DelaySeconds"].as_u64().unwrap_or(0));
    let sender = if delay.is_zero() { "relay_immediate" } else { "relay_delayed" };
    let body = request["MessageBody"].as_str().unwrap_or_default();
    let (status, answer) = match queue.send(sender, body, delay) {
        Outcome::Refused => (400, json!({ "__type": "com.amazonaws.sqs#QueueDoesNotExist" })),
        _ => (200, json!({ "MessageId": Uuid::new_v4() })),
    };
    Ok(Response::builder().status(status).body(answer.to_string().into())?)
}
