//! A Postgres server with TLS, started for a single test.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use outbox_tests::server::{as_server, free_port, fresh_directory, output, write};
pub(crate) use outbox_tests::tls::{Authority, Certificate};
use outbox_tests::{eventually, postgres_bin};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Child;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Config, NoTls};

use super::PASSWORD;

/// A running server; it is stopped and its data removed when dropped.
pub(crate) struct Server {
    directory: PathBuf,
    pub(super) port: u16,
    process: Child,
}

impl Server {
    /// Starts a server with this certificate, and writes the CA's certificate to `ca_file`.
    pub(super) async fn start(authority: &Authority, certificate: &Certificate) -> Self {
        Self::start_with(authority, certificate, &[]).await
    }

    /// Like `start`, with extra settings that override the defaults.
    pub(crate) async fn start_with(
        authority: &Authority,
        certificate: &Certificate,
        settings: &[&str],
    ) -> Self {
        let directory = fresh_directory("tls").await;
        let path_of = |name: &str| directory.join(name).to_str().unwrap().to_owned();
        write(&path_of("password"), PASSWORD).await;
        write(&path_of("ca.pem"), &authority.pem).await;
        write(&path_of("server.pem"), &certificate.certificate).await;
        write(&path_of("server.key"), &certificate.key).await;
        let (data, password) = (path_of("data"), format!("--pwfile={}", path_of("password")));
        let initdb = program("initdb");
        let args = ["-D", &data, "-U", "postgres", "-A", "scram-sha-256", &password, "--no-sync"];
        output(&initdb, &args).await;
        // Reject connections without TLS.
        let rules = "hostssl all all all scram-sha-256\n";
        write(&path_of("data/pg_hba.conf"), rules).await;

        let port = free_port().await;
        let mut command = as_server(&program("postgres"));
        command.args(["-D", &data, "-p", &port.to_string(), "-k", ""]);
        for setting in [
            "listen_addresses=127.0.0.1".to_owned(),
            "fsync=off".to_owned(),
            "ssl=on".to_owned(),
            format!("ssl_cert_file={}", path_of("server.pem")),
            format!("ssl_key_file={}", path_of("server.key")),
        ] {
            command.args(["-c", &setting]);
        }
        for setting in settings {
            command.args(["-c", setting]);
        }
        let process = command.stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
        let server = Self { directory, port, process };
        // The server is up once it rejects a connection without TLS.
        let mut without_tls = Config::new();
        without_tls.host("127.0.0.1").port(port).user("postgres");
        let rejects_plaintext = async || {
            let error = without_tls.connect(NoTls).await.err()?;
            (error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)).then_some(())
        };
        eventually("a server with TLS", rejects_plaintext).await;
        server
    }

    /// The superuser's URL. `host` must resolve to this machine.
    pub(crate) fn url(&self, host: &str) -> String {
        format!("postgres://postgres:{PASSWORD}@{host}:{}/postgres", self.port)
    }

    /// Replaces the server's certificate and CA, and reloads it.
    pub(super) async fn change(&self, authority: &Authority, certificate: &Certificate) {
        let path_of = |name: &str| self.directory.join(name).to_str().unwrap().to_owned();
        write(&path_of("ca.pem"), &authority.pem).await;
        write(&path_of("server.pem"), &certificate.certificate).await;
        write(&path_of("server.key"), &certificate.key).await;
        kill_process(self.pid().unwrap(), Signal::HUP).unwrap();
    }

    fn pid(&self) -> Option<Pid> {
        self.process.id().and_then(|id| Pid::from_raw(id.try_into().ok()?))
    }

    /// The path of the CA's certificate.
    pub(crate) fn ca_file(&self) -> String {
        self.directory.join("ca.pem").to_str().unwrap().to_owned()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // SIGQUIT stops it immediately. SIGKILL would leak its shared memory.
        if let Some(pid) = self.pid() {
            let _ = kill_process(pid, Signal::QUIT);
        }
        let is_gone = |process: &mut Child| !matches!(process.try_wait(), Ok(None));
        let started = Instant::now();
        while !is_gone(&mut self.process) && started.elapsed() < Duration::from_secs(5) {
            std::thread::sleep(Duration::from_millis(10));
        }
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

fn program(name: &str) -> String {
    postgres_bin().join(name).to_str().unwrap().to_owned()
}
