//! A Postgres server with TLS, started for a single test.

use outbox_tests::postgres::{Folder, Postgres};
pub(crate) use outbox_tests::tls::{Authority, Certificate};

use super::PASSWORD;

/// A running server; it is stopped and its data removed when dropped.
pub(crate) struct Server {
    postgres: Postgres,
    pub(super) port: u16,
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
        let folder = Folder::new().await;
        folder.write("password", PASSWORD).await;
        folder.initdb(&["--no-sync", "--pwfile", &folder.path("password")]).await;
        // Require TLS and the password.
        folder.write("data/pg_hba.conf", "hostssl all all all scram-sha-256\n").await;
        write_certificates(&folder, authority, certificate).await;

        let postgres =
            Postgres::start(folder, &[&["fsync=off", "ssl=on"], settings].concat()).await;
        Self { port: postgres.port, postgres }
    }

    /// The superuser's URL. `host` must resolve to this machine.
    pub(crate) fn url(&self, host: &str) -> String {
        format!("postgres://postgres:{PASSWORD}@{host}:{}/postgres", self.port)
    }

    /// Replaces the server's certificate and CA, and reloads it.
    pub(super) async fn change(&self, authority: &Authority, certificate: &Certificate) {
        write_certificates(&self.postgres.folder, authority, certificate).await;
        self.postgres.reload();
    }

    /// The path of the CA's certificate.
    pub(crate) fn ca_file(&self) -> String {
        self.postgres.folder.path("ca.pem")
    }
}

async fn write_certificates(folder: &Folder, authority: &Authority, certificate: &Certificate) {
    folder.write("ca.pem", &authority.pem).await;
    folder.write("data/server.crt", &certificate.certificate).await;
    folder.write("data/server.key", &certificate.key).await;
}
