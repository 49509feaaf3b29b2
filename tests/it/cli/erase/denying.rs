//! A proxy in front of the local S3 that denies chosen requests. The emulator itself allows
//! everything.

use std::io;

use outbox_tests::{Database, Process, Queue};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::cli::replay::operator;

/// Picks requests by their first line.
type IsDenied = fn(&str) -> bool;

/// A status and its error code.
type S3Error = (u16, &'static str);

/// Runs a command through the proxy, checks its exit code and returns its JSON output.
pub(super) async fn reply_denying(
    is_denied: IsDenied,
    db: &Database,
    args: &str,
    code: i32,
) -> Value {
    reply_refusing((403, "AccessDenied"), is_denied, db, args, code).await
}

/// Like [`reply_denying`], with a chosen S3 error.
pub(super) async fn reply_refusing(
    error: S3Error,
    is_denied: IsDenied,
    db: &Database,
    args: &str,
    code: i32,
) -> Value {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut command = operator(db, &format!("{args} --output json")).await;
    command.env("AWS_ENDPOINT_URL_S3", format!("http://{}", listener.local_addr().unwrap()));
    let proxy = tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(client, error, is_denied));
        }
    });
    let ended = Process::start(command).ended().await;
    proxy.abort();
    assert_eq!(ended.code, Some(code), "{}", ended.output);
    serde_json::from_str(&ended.stdout).unwrap()
}

async fn serve(
    mut client: TcpStream,
    (status, code): S3Error,
    is_denied: IsDenied,
) -> io::Result<()> {
    let error = format!("<Error><Code>{code}</Code></Error>");
    let address = Queue::endpoint_url().replace("http://", "");
    let mut s3 = TcpStream::connect(address).await?;
    let (mut request, mut response) = (Vec::with_capacity(1 << 16), Vec::with_capacity(1 << 16));
    loop {
        let n_read = tokio::select! {
            n_read = client.read_buf(&mut request) => n_read?,
            n_read = s3.read_buf(&mut response) => n_read?,
        };
        if n_read == 0 {
            return Ok(());
        }
        if String::from_utf8_lossy(&request).lines().next().is_some_and(is_denied) {
            let length = error.len();
            let head = format!(
                "HTTP/1.1 {status} Refused\r\nconnection: close\r\ncontent-length: {length}"
            );
            client.write_all(format!("{head}\r\n\r\n{error}").as_bytes()).await?;
            // The rest of the request's body must not reach S3.
            return tokio::io::copy(&mut client, &mut tokio::io::sink()).await.map(drop);
        }
        s3.write_all(&request).await?;
        client.write_all(&response).await?;
        request.clear();
        response.clear();
    }
}
