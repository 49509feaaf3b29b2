//! A download from the archive starts again if it fails for a moment.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use outbox_tests::{Bucket, Database, Process, Queue};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::cli::replay::archive::purge;
use crate::cli::replay::{operator, sent};

const CUT: &str = "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nhalf";
const BUSY: &str = "HTTP/1.1 500 Error\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
const DENIED: &str = "HTTP/1.1 403 Denied\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

/// The SDK itself makes three attempts after a 500, and none after a cut body.
#[tokio::test]
async fn a_cut_body_and_a_server_error_are_retried_and_a_denial_is_not() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    sent(&db, 2).await;
    purge(&db, &bucket).await;
    for verb in ["erase", "replay"] {
        for (answer, n_failures, expected) in
            [(CUT, 2, (0, 3)), (BUSY, 4, (0, 5)), (DENIED, 1, (1, 1))]
        {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let args = format!("{verb} --group g1 --dry-run --archive {}", bucket.archive_url());
            let mut command = operator(&db, &args).await;
            command
                .env("AWS_ENDPOINT_URL_S3", format!("http://{}", listener.local_addr().unwrap()));
            let n_downloads = Arc::new(AtomicUsize::new(0));
            let counter = Arc::clone(&n_downloads);
            let proxy = tokio::spawn(async move {
                while let Ok((client, _)) = listener.accept().await {
                    tokio::spawn(serve(client, answer, n_failures, Arc::clone(&counter)));
                }
            });
            let ended = Process::start(command).ended().await;
            proxy.abort();
            let found = (ended.code.unwrap(), n_downloads.load(Ordering::SeqCst));
            assert_eq!(found, expected, "{verb}, {answer}: {}", ended.output);
        }
    }
}

/// Gives the first downloads that answer, and forwards everything else.
async fn serve(
    mut client: TcpStream,
    answer: &str,
    n_failures: usize,
    n_downloads: Arc<AtomicUsize>,
) -> io::Result<()> {
    let mut s3 = TcpStream::connect(Queue::endpoint_url().replace("http://", "")).await?;
    let (mut request, mut response) = (Vec::with_capacity(1 << 16), Vec::with_capacity(1 << 16));
    loop {
        let n_read = tokio::select! {
            n_read = client.read_buf(&mut request) => n_read?,
            n_read = s3.read_buf(&mut response) => n_read?,
        };
        if n_read == 0 {
            return Ok(());
        }
        let is_download = String::from_utf8_lossy(&request).contains(".ndjson.gz");
        if is_download && n_downloads.fetch_add(1, Ordering::SeqCst) < n_failures {
            return client.write_all(answer.as_bytes()).await;
        }
        s3.write_all(&std::mem::take(&mut request)).await?;
        client.write_all(&std::mem::take(&mut response)).await?;
        request.reserve(1 << 16);
    }
}
