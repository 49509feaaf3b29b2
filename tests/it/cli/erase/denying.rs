//! The local S3 with fewer permissions. The emulator itself allows everything.

use std::io;

use outbox_tests::{Database, Process, Queue};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::cli::replay::operator;

/// Picks requests by their first line.
type IsDenied = fn(&str) -> bool;

/// The reply of a command that has to exit with that code.
pub(super) async fn reply_denying(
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
            tokio::spawn(serve(client, is_denied));
        }
    });
    let ended = Process::start(command).ended().await;
    proxy.abort();
    assert_eq!(ended.code, Some(code), "{}", ended.output);
    serde_json::from_str(&ended.stdout).unwrap()
}

async fn serve(mut client: TcpStream, is_denied: IsDenied) -> io::Result<()> {
    const DENIAL: &str = "<Error><Code>AccessDenied</Code></Error>";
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
            let length = DENIAL.len();
            response.extend(
                format!("HTTP/1.1 403 Forbidden\r\ncontent-length: {length}\r\n\r\n{DENIAL}")
                    .bytes(),
            );
        } else {
            s3.write_all(&request).await?;
        }
        client.write_all(&response).await?;
        request.clear();
        response.clear();
    }
}
