//! Helpers for tests that start their own server as an unprivileged user.

use std::path::PathBuf;
use std::process::Stdio;

use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::process::Command;

/// A command that runs as `nobody` if the test runs as root, because Postgres and `PgBouncer`
/// refuse root.
pub fn as_server(program: &str) -> Command {
    if !rustix::process::geteuid().is_root() {
        return Command::new(program);
    }
    let group = std::process::Command::new("id").args(["-gn", "nobody"]).output().unwrap();
    let group = String::from_utf8(group.stdout).unwrap();
    let mut command = Command::new("setpriv");
    command.args(["--reuid=nobody", &format!("--regid={}", group.trim()), "--clear-groups"]);
    command.arg(program).env("HOME", "/").current_dir("/");
    command
}

/// Runs a program as the server's user, asserts that it succeeds, and returns its output.
pub async fn output(program: &str, args: &[&str]) -> String {
    let output = as_server(program).args(args).output().await.unwrap();
    assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Creates a temporary directory that the server's user owns. The caller must remove it.
pub async fn fresh_directory(kind: &str) -> PathBuf {
    // mktemp fills in the rest.
    let template = std::env::temp_dir().join(format!("outbox-{kind}.XXXXXX"));
    PathBuf::from(output("mktemp", &["-d", template.to_str().unwrap()]).await.trim())
}

/// Writes a file that only the server's user can read, as Postgres requires for a key.
pub async fn write(path: &str, text: &str) {
    let mut command = as_server("sh");
    command.args(["-c", "umask 077; cat > \"$0\"", path]).stdin(Stdio::piped());
    let mut process = command.spawn().unwrap();
    process.stdin.take().unwrap().write_all(text.as_bytes()).await.unwrap();
    assert!(process.wait().await.unwrap().success());
}

/// A port that was free a moment ago.
pub async fn free_port() -> u16 {
    TcpListener::bind(("127.0.0.1", 0)).await.unwrap().local_addr().unwrap().port()
}
