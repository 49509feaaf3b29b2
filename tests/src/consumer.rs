//! Runs a script of `tests/consumers`. These use third-party Python packages, which `make up`
//! installs.

use std::path::Path;
use std::process::Stdio;

use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::local;

/// Runs the script with these arguments and that input, on the local stack, and returns what it
/// prints.
///
/// # Panics
/// If the script fails. The message includes its standard error.
pub async fn consumer(script: &str, arguments: &[&str], input: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("consumers").join(script);
    let mut consumer = Command::new(local::var("CONSUMER_PYTHON"))
        .arg(path)
        .args(arguments)
        .env("AWS_ENDPOINT_URL", local::var("AWS_ENDPOINT_URL"))
        .env("AWS_DEFAULT_REGION", "us-east-1")
        .env("AWS_ACCESS_KEY_ID", "test")
        .env("AWS_SECRET_ACCESS_KEY", "test")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = consumer.stdin.take().unwrap();
    stdin.write_all(input.as_bytes()).await.unwrap();
    drop(stdin);
    let ended = consumer.wait_with_output().await.unwrap();
    let stderr = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{script}: {stderr}");
    String::from_utf8(ended.stdout).unwrap()
}
