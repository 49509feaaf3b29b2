//! A `PgBouncer` for a single test. By default it is in transaction mode, and all clients share two
//! server connections.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use outbox_tests::{eventually, pgbouncer, tracking_pgbouncer};
use tokio::process::Child;
use tokio_postgres::{Config, NoTls};
use url::Url;

use outbox_tests::server::{as_server, free_port, fresh_directory, output, write};

/// A running `PgBouncer`; it is killed and its files removed when dropped.
pub(crate) struct PgBouncer {
    directory: PathBuf,
    port: u16,
    _process: Child,
}

impl PgBouncer {
    /// Starts a pooler for the server and the users of these URLs.
    pub(crate) async fn start(urls: &[&str]) -> Self {
        Self::start_with(urls, "").await
    }

    /// Like `start`, with extra lines of settings that override the defaults.
    pub(crate) async fn start_with(urls: &[&str], more: &str) -> Self {
        let program = pgbouncer();
        // Before 1.21, it tracks no prepared statements and doesn't know the setting.
        let untracked = if can_track(&program).await { "max_prepared_statements = 0" } else { "" };
        Self::run(&program, urls, &format!("{untracked}\n{more}")).await
    }

    /// Starts a pooler that tracks prepared statements. The first URL's user may change its
    /// settings.
    pub(crate) async fn start_tracking(urls: &[&str], more: &str) -> Self {
        let program = tracking_pgbouncer();
        assert!(can_track(&program).await, "set TRACKING_PGBOUNCER to PgBouncer 1.21 or newer");
        let admin = Url::parse(urls[0]).unwrap().username().to_owned();
        let settings = format!("max_prepared_statements = 200\nadmin_users = {admin}\n{more}");
        Self::run(&program, urls, &settings).await
    }

    /// Runs a command of its console, such as `SET`.
    pub(crate) async fn command(&self, url: &str, command: &str) {
        let mut config: Config = self.url(url).parse().unwrap();
        let (console, connection) = config.dbname("pgbouncer").connect(NoTls).await.unwrap();
        tokio::spawn(connection);
        console.batch_execute(command).await.unwrap();
    }

    async fn run(program: &Path, urls: &[&str], more: &str) -> Self {
        let directory = fresh_directory("pgbouncer").await;
        let path_of = |name: &str| directory.join(name).to_str().unwrap().to_owned();
        let (program, port) = (program.to_str().unwrap(), free_port().await);

        let urls: Vec<Url> = urls.iter().map(|url| Url::parse(url).unwrap()).collect();
        let user = |url: &Url| format!("\"{}\" \"{}\"\n", url.username(), url.password().unwrap());
        write(&path_of("users"), &urls.iter().map(user).collect::<String>()).await;
        let (host, server_port) = (urls[0].host_str().unwrap(), urls[0].port().unwrap_or(5432));
        let settings = format!(
            "[databases]\n* = host={host} port={server_port}\n\
             [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n\
             auth_type = scram-sha-256\nauth_file = {}\n\
             pool_mode = transaction\ndefault_pool_size = 2\nmax_db_connections = 2\n{more}\n",
            path_of("users")
        );
        write(&path_of("pgbouncer.ini"), &settings).await;

        let mut command = as_server(program);
        command.arg(path_of("pgbouncer.ini")).stderr(Stdio::null()).kill_on_drop(true);
        let pgbouncer = Self { directory, port, _process: command.spawn().unwrap() };
        let config: Config = pgbouncer.url(urls[0].as_str()).parse().unwrap();
        let answers = async || config.connect(NoTls).await.ok().map(drop);
        eventually("PgBouncer", answers).await;
        pgbouncer
    }

    /// Rewrites the URL to go through this pooler.
    pub(crate) fn url(&self, url: &str) -> String {
        let mut url = Url::parse(url).unwrap();
        url.set_host(Some("127.0.0.1")).unwrap();
        url.set_port(Some(self.port)).unwrap();
        url.into()
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

/// Whether this version can track prepared statements. It prints `PgBouncer 1.18.0`, for example.
async fn can_track(program: &Path) -> bool {
    let version = output(program.to_str().unwrap(), &["--version"]).await;
    let number = version.split_whitespace().nth(1).unwrap_or_default();
    let mut parts = number.split('.').map(|part| part.parse().unwrap_or(0));
    [parts.next().unwrap_or(0), parts.next().unwrap_or(0)] >= [1, 21]
}
