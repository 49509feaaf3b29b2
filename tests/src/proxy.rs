//! A TCP proxy that injects faults. It can cut, stall or slow connections, and hold one at a chosen
//! step.
//!
//! It recognizes steps from the bytes alone, so the programs need no test hooks. A step is a
//! statement of the store (named in its first line, `-- "outbox".claim`), `BEGIN`, `COMMIT`, a new
//! connection, or a request to SQS or SNS.
//!
//! ```text
//! let trap = proxy.trap("mark_dispatched", 1, Side::Answer);   // the server has done it, the program does not know yet
//! trap.sprung().await;
//! process.kill().await;
//! trap.cut();                                                  // or go_on(), after a stall
//! ```

mod steps;

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The error message of [`Way::Fatal`], with its type and length.
const FATAL: &[u8] = b"E\0\0\0\x27SFATAL\0VFATAL\0CXX000\0Mserver lost\0\0";

/// Postgres's message `ReadyForQuery`, when no transaction is open.
const READY_AND_IDLE: &[u8] = b"Z\0\0\0\x05I";

/// How [`requests`] reports a statement that gets that answer. No socket returns this kind.
const FATAL_IS_DUE: io::ErrorKind = io::ErrorKind::Other;

/// A proxy on the loopback interface. Dropping it closes its connections.
pub struct Proxy {
    /// Where it listens.
    pub port: u16,
    shared: Arc<Shared>,
    listening: JoinHandle<()>,
}

/// How the proxy forwards bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// At once.
    Open,
    /// Not at all, but connections stay open and new ones are accepted.
    Silent,
    /// With this delay for each chunk of up to 16 KiB.
    Slow(Duration),
    /// New connections are accepted and closed at once.
    Closed,
    /// Logins pass, but each Postgres statement is answered with `FATAL` and the code `XX000`, and
    /// its connection is closed. Supabase's pooler reports its own failures like that.
    Fatal,
}

/// What a program gets when it uses a connection that has died unnoticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// A TCP reset.
    Reset,
    /// No response at all.
    Silence,
}

/// Which half of a step is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The request has left the program and has not reached the server.
    Request,
    /// The server has executed the request, but its response has not reached the program.
    Answer,
}

struct Shared {
    server: Mutex<String>,
    /// The name of a database, and the one that new connections get in its place.
    swap: Mutex<Option<(String, String)>>,
    way: watch::Sender<Way>,
    cuts: watch::Sender<u64>,
    losses: watch::Sender<Loss>,
    n_lost_requests: AtomicUsize,
    n_fatal_answers: AtomicUsize,
    n_transactions: AtomicUsize,
    armed: Mutex<Option<Arc<TrapState>>>,
    seen: Mutex<Option<Vec<String>>>,
}

/// Holds a connection at a step. Dropping the trap releases the connection.
pub struct Trap {
    state: Arc<TrapState>,
    shared: Arc<Shared>,
}

struct TrapState {
    step: String,
    side: Side,
    /// How many more matching steps pass before the trap springs.
    left: Mutex<usize>,
    sprung: watch::Sender<bool>,
    verdict: watch::Sender<Option<Verdict>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    GoOn,
    Cut,
}

impl Proxy {
    /// Starts a proxy to `server`, which is `HOST:PORT`.
    pub async fn to(server: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let shared = Arc::new(Shared {
            server: Mutex::new(server),
            swap: Mutex::default(),
            way: watch::Sender::new(Way::Open),
            cuts: watch::Sender::default(),
            losses: watch::Sender::new(Loss::Silence),
            n_lost_requests: AtomicUsize::new(0),
            n_fatal_answers: AtomicUsize::new(0),
            n_transactions: AtomicUsize::new(0),
            armed: Mutex::default(),
            seen: Mutex::default(),
        });
        let listening = tokio::spawn(listen(listener, Arc::clone(&shared)));
        Self { port, shared, listening }
    }

    /// Starts a proxy to the server of a database URL. Also returns the URL that leads through it.
    pub async fn to_database(url: &str) -> (Self, String) {
        let mut url = url::Url::parse(url).unwrap();
        let server = format!("{}:{}", url.host().unwrap(), url.port().unwrap_or(5432));
        let proxy = Self::to(server).await;
        url.set_host(Some("127.0.0.1")).unwrap();
        url.set_port(Some(proxy.port)).unwrap();
        (proxy, url.into())
    }

    /// Sets how bytes are forwarded, also on open connections.
    pub fn way(&self, way: Way) {
        self.shared.way.send_replace(way);
    }

    /// Routes new connections to another server, as DNS does after a switchover. Open ones are not
    /// affected.
    pub fn lead_to(&self, server: String) {
        *lock(&self.shared.server) = server;
    }

    /// Routes new connections for the database `from` to the database `to`. The names must be
    /// equally long.
    pub fn swap_database(&self, from: &str, to: &str) {
        assert_eq!(from.len(), to.len());
        *lock(&self.shared.swap) = Some((from.to_owned(), to.to_owned()));
    }

    /// Closes every connection.
    pub fn cut(&self) {
        self.shared.cuts.send_modify(|n| *n += 1);
    }

    /// The open connections stay open, but never forward another byte. New ones are not affected.
    pub fn silence(&self) {
        self.lose(Loss::Silence);
    }

    /// The open connections die without the program noticing. New ones are not affected.
    pub fn lose(&self, loss: Loss) {
        self.shared.losses.send_replace(loss);
    }

    /// How many lost connections the program has tried to use.
    pub fn n_lost_requests(&self) -> usize {
        self.shared.n_lost_requests.load(Ordering::Relaxed)
    }

    /// How many statements it has answered because of [`Way::Fatal`].
    pub fn n_fatal_answers(&self) -> usize {
        self.shared.n_fatal_answers.load(Ordering::Relaxed)
    }

    /// How many Postgres transactions have ended. A login is one too, as in the server's counters.
    pub fn n_transactions(&self) -> usize {
        self.shared.n_transactions.load(Ordering::Relaxed)
    }

    /// Holds the connection that reaches the `nth` such step from now, counted from 1. It replaces
    /// an earlier trap that has not sprung.
    pub fn trap(&self, step: &str, nth: usize, side: Side) -> Trap {
        let state = Arc::new(TrapState {
            step: step.to_owned(),
            side,
            left: Mutex::new(nth - 1),
            sprung: watch::Sender::new(false),
            verdict: watch::Sender::new(None),
        });
        *lock(&self.shared.armed) = Some(Arc::clone(&state));
        Trap { state, shared: Arc::clone(&self.shared) }
    }

    /// Starts recording the steps.
    pub fn record(&self) {
        *lock(&self.shared.seen) = Some(Vec::new());
    }

    /// The steps that have passed since [`record`](Self::record), in order.
    pub fn steps(&self) -> Vec<String> {
        lock(&self.shared.seen).clone().unwrap_or_default()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.listening.abort();
        self.cut();
    }
}

impl Trap {
    /// Waits until a connection is held.
    pub async fn sprung(&self) {
        let mut sprung = self.state.sprung.subscribe();
        sprung.wait_for(|sprung| *sprung).await.unwrap();
    }

    /// Releases the connection.
    pub fn go_on(self) {}

    /// Closes the connection; a request that is held does not reach its server.
    pub fn cut(self) {
        self.state.verdict.send_replace(Some(Verdict::Cut));
    }
}

impl Drop for Trap {
    fn drop(&mut self) {
        let mut armed = lock(&self.shared.armed);
        if armed.as_ref().is_some_and(|armed| Arc::ptr_eq(armed, &self.state)) {
            *armed = None;
        }
        self.state.verdict.send_modify(|verdict| _ = verdict.get_or_insert(Verdict::GoOn));
    }
}

impl TrapState {
    async fn hold(&self) -> io::Result<()> {
        self.sprung.send_replace(true);
        let mut verdict = self.verdict.subscribe();
        let verdict = *verdict.wait_for(Option::is_some).await.map_err(io::Error::other)?;
        match verdict {
            Some(Verdict::Cut) => Err(io::ErrorKind::ConnectionAborted.into()),
            _ => Ok(()),
        }
    }
}

impl Shared {
    /// Waits until bytes may pass.
    async fn passable(&self) {
        let way = *self.way.borrow();
        match way {
            Way::Open | Way::Closed | Way::Fatal => {}
            Way::Slow(delay) => tokio::time::sleep(delay).await,
            Way::Silent => {
                let mut way = self.way.subscribe();
                _ = way.wait_for(|way| *way != Way::Silent).await;
            }
        }
    }

    /// Records the steps that begin in these bytes. Returns the trap if one of them springs it.
    fn passes(&self, bytes: &[u8], prepared: &steps::Prepared) -> Option<Arc<TrapState>> {
        let (mut armed, mut seen) = (lock(&self.armed), lock(&self.seen));
        if armed.is_none() && seen.is_none() {
            return None;
        }
        for step in steps::begun_in(bytes, prepared) {
            if let Some(seen) = seen.as_mut() {
                seen.push(step.clone());
            }
            if let Some(state) = armed.as_ref().filter(|state| state.step == step) {
                let mut left = lock(&state.left);
                if *left > 0 {
                    *left -= 1;
                } else {
                    drop(left);
                    return armed.take();
                }
            }
        }
        None
    }
}

async fn listen(listener: TcpListener, shared: Arc<Shared>) {
    while let Ok((client, _)) = listener.accept().await {
        let (server, shared) = (lock(&shared.server).clone(), Arc::clone(&shared));
        tokio::spawn(async move {
            let is_closed = *shared.way.borrow() == Way::Closed;
            if !is_closed && let Ok(upstream) = TcpStream::connect(server).await {
                pass(client, upstream, &shared).await;
            }
        });
    }
}

async fn pass(client: TcpStream, upstream: TcpStream, shared: &Shared) {
    let (mut cuts, mut losses) = (shared.cuts.subscribe(), shared.losses.subscribe());
    _ = client.set_nodelay(true);
    _ = upstream.set_nodelay(true);
    // The forwarding futures only borrow these halves, so that a silenced connection stays open.
    let (mut from_program, mut to_program) = client.into_split();
    let (mut from_server, mut to_server) = upstream.into_split();
    let awaited = Mutex::new(None);
    let both = async {
        // Either direction may end first: a request can be in flight when an earlier response
        // breaks off.
        tokio::try_join!(
            requests(&mut from_program, &mut to_server, shared, &awaited),
            answers(&mut from_server, &mut to_program, shared, &awaited)
        )
    };
    tokio::select! {
        ended = both => {
            if ended.is_err_and(|error| error.kind() == FATAL_IS_DUE) {
                shared.n_fatal_answers.fetch_add(1, Ordering::Relaxed);
                _ = to_program.write_all(FATAL).await;
                _ = to_program.shutdown().await;
                // Closing a socket with unread bytes sends a reset, which could overtake the answer.
                _ = tokio::io::copy(&mut from_program, &mut tokio::io::sink()).await;
            }
            return;
        }
        _ = cuts.changed() => return,
        _ = losses.changed() => {}
    }
    let loss = *losses.borrow();
    if let Ok(1) = from_program.peek(&mut [0]).await {
        shared.n_lost_requests.fetch_add(1, Ordering::Relaxed);
    }
    match loss {
        // A socket that is closed with unread bytes, and without a shutdown, sends a reset.
        Loss::Reset => to_program.forget(),
        Loss::Silence => std::future::pending().await,
    }
}

async fn requests(
    from: &mut OwnedReadHalf,
    to: &mut OwnedWriteHalf,
    shared: &Shared,
    awaited: &Mutex<Option<Arc<TrapState>>>,
) -> io::Result<()> {
    let mut buffer = vec![0; 16 * 1024];
    let mut prepared = steps::Prepared::default();
    loop {
        let n = from.read(&mut buffer).await?;
        if n == 0 {
            return to.shutdown().await;
        }
        shared.passable().await;
        // Parse, Bind and Query begin a statement.
        if *shared.way.borrow() == Way::Fatal && b"PBQ".contains(&buffer[0]) {
            return Err(FATAL_IS_DUE.into());
        }
        if let Some((from, to)) = &*lock(&shared.swap)
            && steps::is_start(&buffer[..n])
        {
            for at in steps::places(&buffer[..n], from.as_bytes()) {
                buffer[at..at + to.len()].copy_from_slice(to.as_bytes());
            }
        }
        prepared.learn(&buffer[..n]);
        match shared.passes(&buffer[..n], &prepared) {
            Some(state) if state.side == Side::Request => state.hold().await?,
            other => {
                if other.is_some() {
                    *lock(awaited) = other;
                }
            }
        }
        to.write_all(&buffer[..n]).await?;
    }
}

async fn answers(
    from: &mut OwnedReadHalf,
    to: &mut OwnedWriteHalf,
    shared: &Shared,
    awaited: &Mutex<Option<Arc<TrapState>>>,
) -> io::Result<()> {
    let mut buffer = vec![0; 16 * 1024];
    loop {
        let n = from.read(&mut buffer).await?;
        if n == 0 {
            return to.shutdown().await;
        }
        shared.passable().await;
        let n_ended = steps::places(&buffer[..n], READY_AND_IDLE).len();
        shared.n_transactions.fetch_add(n_ended, Ordering::Relaxed);
        let state = lock(awaited).take();
        if let Some(state) = state {
            state.hold().await?;
        }
        to.write_all(&buffer[..n]).await?;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
