//! A Postgres server for one test, fault campaign or benchmark.

use std::fs::File;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Child;

use crate::postgres_bin;
use crate::server::{as_server, free_port, fresh_directory, output, write};

/// The path of a program of Postgres. Some builds have only the server, and the other programs
/// then come from the `PATH`.
pub fn program(name: &str) -> String {
    let beside_the_server = postgres_bin().join(name);
    if beside_the_server.exists() { beside_the_server.display().to_string() } else { name.into() }
}

/// A temporary folder for a server's `data` and `log`. It is removed when dropped.
pub struct Folder(PathBuf);

impl Folder {
    /// An empty folder that the server's user owns.
    pub async fn new() -> Self {
        Self(fresh_directory("postgres").await)
    }

    /// Creates `data`, with a superuser `postgres` who needs no password. `options` go to `initdb`.
    pub async fn initdb(&self, options: &[&str]) {
        let data = self.path("data");
        let usual = ["-D", &data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale"];
        output(&program("initdb"), &[&usual[..], options].concat()).await;
    }

    /// The path of a file in it.
    pub fn path(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }

    /// Writes a file that only the server's user can read.
    pub async fn write(&self, name: &str, text: &str) {
        write(&self.path(name), text).await;
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        _ = std::fs::remove_dir_all(&self.0);
    }
}

/// A running server. It is stopped when dropped.
pub struct Postgres {
    /// Its files.
    pub folder: Folder,
    /// Its port on 127.0.0.1.
    pub port: u16,
    settings: Vec<String>,
    process: Child,
}

impl Postgres {
    /// Starts a server on the folder's `data`, and waits until it accepts connections. A setting is
    /// `NAME=VALUE`, and a later one overrides an earlier one.
    pub async fn start(folder: Folder, settings: &[&str]) -> Self {
        let port = free_port().await;
        let settings: Vec<String> = settings.iter().map(ToString::to_string).collect();
        let process = spawn(&folder, port, &settings);

        let mut server = Self { folder, port, settings, process };
        server.wait_until_ready().await;
        server
    }

    /// Stops the server without a checkpoint, starts it again, and waits until it has recovered.
    pub async fn crash(&mut self) {
        self.signal(Signal::QUIT);
        self.process.wait().await.unwrap();

        self.process = spawn(&self.folder, self.port, &self.settings);
        self.wait_until_ready().await;
    }

    /// Makes the server read its configuration and certificate again.
    pub fn reload(&self) {
        self.signal(Signal::HUP);
    }

    /// The id of its main process.
    pub fn process_id(&self) -> u32 {
        self.process.id().expect("the server has ended")
    }

    /// All that it has logged.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.folder.path("log")).unwrap()).into_owned()
    }

    async fn wait_until_ready(&mut self) {
        let deadline = Instant::now() + Duration::from_mins(2);
        while !self.is_ready() {
            let may_still_start = self.is_running() && Instant::now() < deadline;
            assert!(may_still_start, "Postgres did not start:\n{}", self.log());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Reads the lock file as `pg_ctl` does. It has the process id first, and the state last.
    fn is_ready(&self) -> bool {
        let lock_file = self.folder.path("data/postmaster.pid");
        let text = std::fs::read_to_string(lock_file).unwrap_or_default();
        text.starts_with(&format!("{}\n", self.process_id()))
            && text.trim_end().ends_with("\nready")
    }

    fn is_running(&mut self) -> bool {
        matches!(self.process.try_wait(), Ok(None))
    }

    fn signal(&self, signal: Signal) {
        if let Some(id) = self.process.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            _ = kill_process(id, signal);
        }
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // SIGQUIT stops it at once. SIGKILL would leak its shared memory.
        self.signal(Signal::QUIT);
        let deadline = Instant::now() + Duration::from_secs(5);
        while self.is_running() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

fn spawn(folder: &Folder, port: u16, settings: &[String]) -> Child {
    let log = File::options().create(true).append(true).open(folder.path("log")).unwrap();
    let mut command = as_server(&program("postgres"));
    command.args([
        "-D",
        &folder.path("data"),
        "-h",
        "127.0.0.1",
        "-p",
        &port.to_string(),
        "-k",
        "",
    ]);
    command.args(settings.iter().flat_map(|setting| ["-c", setting]));
    command.stderr(log).kill_on_drop(true).spawn().unwrap()
}
