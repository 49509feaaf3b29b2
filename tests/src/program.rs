//! The project's own programs, as child processes.

use std::net::Ipv4Addr;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::net::TcpSocket;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// How long a test waits for a process to end before it fails.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A command for one of the workspace's programs (`outbox`, `relay`, `purge`, `admin`), with none
/// of the relay's or AWS's settings inherited; it is killed when dropped. `make test` has built it.
///
/// It never calls the real AWS. Unless the test gives it an endpoint, its connections are refused.
pub fn program(name: &str) -> Command {
    // Cargo puts a test some folders below the programs.
    let this = std::env::current_exe().unwrap();
    let path = this.ancestors().map(|folder| folder.join(name)).find(|path| path.is_file());
    program_at(&path.unwrap_or_else(|| panic!("{name} is not built: run make test")))
}

/// Like [`program`], for an executable of another build.
pub fn program_at(path: &Path) -> Command {
    let mut command = Command::new(path);
    command.env_clear().kill_on_drop(true);
    command.envs([
        ("AWS_REGION", "us-east-1"),
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "test"),
        ("AWS_ENDPOINT_URL", &refusing_url()),
        ("AWS_EC2_METADATA_DISABLED", "true"),
    ]);
    command
}

/// A local port that this process holds and never listens on.
fn refusing_url() -> String {
    static SOCKET: LazyLock<TcpSocket> = LazyLock::new(|| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        socket
    });
    format!("http://{}", SOCKET.local_addr().unwrap())
}

/// A running program. It is killed when dropped.
pub struct Process {
    pid: Pid,
    output: Arc<Mutex<Output>>,
    ended: watch::Receiver<Option<ExitStatus>>,
    watching: JoinHandle<()>,
}

/// A program's exit status and output.
#[derive(Clone, Debug)]
pub struct Ended {
    /// Its exit code; none if a signal ended it.
    pub code: Option<i32>,
    /// The signal that ended it, if one did.
    pub signal: Option<i32>,
    /// What it wrote to standard output.
    pub stdout: String,
    /// What it wrote to either stream, in order of arrival.
    pub output: String,
}

#[derive(Default)]
struct Output {
    stdout: String,
    both: String,
}

impl Process {
    /// Starts the program and captures its output.
    pub fn start(mut command: Command) -> Self {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = command.spawn().unwrap();
        let pid = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)).unwrap();
        let output = Arc::new(Mutex::new(Output::default()));
        let (sender, ended) = watch::channel(None);
        let watching = tokio::spawn(watch(child, Arc::clone(&output), sender));
        Self { pid, output, ended, watching }
    }

    /// Its process id, which is the last part of `claimed_by` in its claims.
    pub fn id(&self) -> i32 {
        self.pid.as_raw_nonzero().get()
    }

    /// Sends SIGSTOP and waits until it stops. This simulates a frozen Lambda container or a
    /// stalled machine.
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
        // The signal takes effect asynchronously. `NOWAIT` leaves the exit status for the watching
        // task.
        let stopped = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let status = waitid(WaitId::Pid(self.pid), stopped).unwrap();
        assert!(status.is_some_and(|status| status.stopped()), "it ended: {}", self.output());
    }

    /// Sends it SIGCONT.
    pub fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends it SIGTERM.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Sends it SIGHUP.
    pub fn hang_up(&self) {
        self.signal(Signal::HUP);
    }

    /// Interrupts it, as Ctrl-C does.
    pub fn interrupt(&self) {
        self.signal(Signal::INT);
    }

    /// Sends it SIGKILL, and waits until it has ended.
    pub async fn kill(&self) {
        self.signal(Signal::KILL);
        self.ended().await;
    }

    /// Whether it has ended.
    pub fn has_ended(&self) -> bool {
        self.ended.borrow().is_some()
    }

    /// Sends a signal to a process that may have ended by now.
    pub fn signal_if_running(&self, signal: Signal) {
        if self.ended.borrow().is_none() {
            let _ = kill_process(self.pid, signal);
        }
    }

    fn signal(&self, signal: Signal) {
        assert!(self.ended.borrow().is_none(), "it has ended: {}", self.output());
        kill_process(self.pid, signal).unwrap();
    }

    /// Waits until it has ended.
    ///
    /// # Panics
    /// After thirty seconds.
    pub async fn ended(&self) -> Ended {
        let ended = tokio::time::timeout(TIMEOUT, self.ended_at_last()).await;
        ended.unwrap_or_else(|_| panic!("still running after {TIMEOUT:?}: {}", self.output()))
    }

    /// Like [`Self::ended`], without a timeout.
    pub async fn ended_at_last(&self) -> Ended {
        let mut ended = self.ended.clone();
        let status = *ended.wait_for(Option::is_some).await.unwrap();
        let output = self.output.lock().unwrap_or_else(PoisonError::into_inner);
        let (stdout, both) = (output.stdout.clone(), output.both.clone());
        let (code, signal) = status.map_or((None, None), |it| (it.code(), it.signal()));
        Ended { code, signal, stdout, output: both }
    }

    /// What it has written to either stream so far.
    pub fn output(&self) -> String {
        self.output.lock().unwrap_or_else(PoisonError::into_inner).both.clone()
    }

    /// The latest of its log lines with that message.
    pub fn logged(&self, message: &str) -> Option<Value> {
        let output = self.output();
        let mut logged = output.lines().rev().filter_map(|line| serde_json::from_str(line).ok());
        logged.find(|line: &Value| line["message"] == message)
    }
}

impl Drop for Process {
    /// The watching task owns the child, so aborting the task kills the child.
    fn drop(&mut self) {
        self.watching.abort();
    }
}

async fn watch(
    mut child: Child,
    output: Arc<Mutex<Output>>,
    ended: watch::Sender<Option<ExitStatus>>,
) {
    let (stdout, stderr) = (child.stdout.take().unwrap(), child.stderr.take().unwrap());
    tokio::join!(capture(stdout, &output, true), capture(stderr, &output, false));
    let status = child.wait().await.unwrap();
    ended.send_replace(Some(status));
}

async fn capture(stream: impl AsyncRead + Unpin, output: &Mutex<Output>, is_stdout: bool) {
    let mut stream = BufReader::new(stream);
    let mut line = Vec::new();
    while stream.read_until(b'\n', &mut line).await.unwrap() > 0 {
        let text = String::from_utf8_lossy(&line);
        let mut output = output.lock().unwrap_or_else(PoisonError::into_inner);
        output.both += &text;
        if is_stdout {
            output.stdout += &text;
        }
        drop(output);
        line.clear();
    }
}
