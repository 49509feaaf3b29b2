//! Helpers for tests that start their own server as an unprivileged user.

use std::path::PathBuf;
use std::process::Stdio;

use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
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

/// A port on which nothing listens, and which Linux gives to no other test for a minute.
///
/// This accepts a connection and closes it before the client does, which leaves the port in
/// `TIME_WAIT`. A server can still bind it with `SO_REUSEADDR`, as Postgres and `PgBouncer` do.
pub async fn free_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let client = TcpStream::connect(address).await.unwrap();
    let (accepted, _) = listener.accept().await.unwrap();
    drop(accepted);
    drop(client);
    address.port()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[tokio::test]
    async fn a_free_port_is_not_given_twice_and_a_server_can_bind_it() {
        let mut given = BTreeSet::new();
        for _ in 0..400 {
            let port = free_port().await;
            assert!(given.insert(port), "{port} was given twice");
            TcpListener::bind(("127.0.0.1", port)).await.unwrap();
        }
    }
}
