//! An erasure and a replay download several archive objects at once.

use std::collections::BTreeSet;
use std::io;

use outbox_tests::{Bucket, Database, Process, Queue};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::cli::replay::archive::purge;
use crate::cli::replay::operator;

const N_OBJECTS: usize = 8;

/// The paths of the objects that a command has requested.
type Requested = watch::Sender<BTreeSet<String>>;

/// S3 answers no download until all have begun, so a command that waits for each never ends.
#[tokio::test]
async fn no_download_waits_for_the_one_before() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    db.run(&format!(
        "INSERT INTO outbox.message (destination, message_type, payload, created_at, dispatched_at)
         SELECT 'orders', 't', n, at, at
         FROM generate_series(1, {N_OBJECTS}) AS n, LATERAL (SELECT now() - (20 - n) * interval '24 hours') AS old (at)
         ORDER BY n"
    ))
    .await;
    purge(&db, &bucket).await;

    for verb in ["replay --ids new --rate 10000", "erase"] {
        let args = format!("{verb} --type t --dry-run --archive {}", bucket.archive_url());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut command = operator(&db, &args).await;
        command.env("AWS_ENDPOINT_URL_S3", format!("http://{}", listener.local_addr().unwrap()));
        let requested = Requested::default();
        let proxy = tokio::spawn(listen(listener, requested.clone()));
        let ended = Process::start(command).ended().await;
        proxy.abort();
        let n_requested = requested.borrow().len();
        assert_eq!((ended.code, n_requested), (Some(0), N_OBJECTS), "{verb}: {}", ended.output);
    }
}

async fn listen(listener: TcpListener, requested: Requested) {
    while let Ok((client, _)) = listener.accept().await {
        tokio::spawn(hold_downloads(client, requested.clone()));
    }
}

async fn hold_downloads(mut client: TcpStream, requested: Requested) -> io::Result<()> {
    let mut s3 = TcpStream::connect(Queue::endpoint_url().replace("http://", "")).await?;
    let ((mut from_client, mut to_client), (mut from_s3, mut to_s3)) = (client.split(), s3.split());
    let requests = async {
        let mut request = Vec::with_capacity(1 << 16);
        while from_client.read_buf(&mut request).await? > 0 {
            if let Some(path) = downloaded_path(&request) {
                requested.send_modify(|paths| _ = paths.insert(path));
                _ = requested.subscribe().wait_for(|paths| paths.len() == N_OBJECTS).await;
            }
            to_s3.write_all(&request).await?;
            request.clear();
        }
        to_s3.shutdown().await
    };
    tokio::try_join!(requests, tokio::io::copy(&mut from_s3, &mut to_client)).map(drop)
}

fn downloaded_path(request: &[u8]) -> Option<String> {
    let request = String::from_utf8_lossy(request);
    let path = request.strip_prefix("GET ")?.split(['?', ' ']).next()?;
    path.contains(".ndjson.gz").then(|| path.to_owned())
}
