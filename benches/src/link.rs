//! A network between a program and its server: it delays bytes, and counts connections and round
//! trips.
//!
//! It uses threads, because tokio's timers round up to whole milliseconds.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpStream};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// Roughly the round trip between two availability zones of an AWS region.
pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(1);

/// The size of the alert with which TLS 1.3 closes a connection. The client doesn't wait for it, so
/// it is not a round trip.
const CLOSE_NOTIFY_BYTES: usize = 24;

/// A proxy that accepts connections until it is dropped.
pub(crate) struct Link {
    pub(crate) port: u16,
    counts: Arc<Counts>,
    listening: JoinHandle<io::Result<()>>,
}

#[derive(Default)]
struct Counts {
    connections: AtomicU32,
    round_trips: AtomicU32,
}

impl Link {
    pub(crate) async fn to(server_port: u16) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let (port, counts) = (listener.local_addr()?.port(), Arc::default());
        let listening = tokio::spawn(listen(listener, server_port, Arc::clone(&counts)));
        Ok(Self { port, counts, listening })
    }

    /// The new connections since the last call.
    pub(crate) fn take_connections(&self) -> u32 {
        self.counts.connections.swap(0, Relaxed)
    }

    /// The round trips since the last call. Each TCP handshake counts, and each time that the
    /// server sends after the client.
    pub(crate) fn take_round_trips(&self) -> u32 {
        self.counts.round_trips.swap(0, Relaxed)
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.listening.abort();
    }
}

async fn listen(listener: TcpListener, server_port: u16, counts: Arc<Counts>) -> io::Result<()> {
    loop {
        let (client, counts) = (listener.accept().await?.0.into_std()?, Arc::clone(&counts));
        thread::spawn(move || connect(&client, server_port, &counts));
    }
}

fn connect(client: &TcpStream, server_port: u16, counts: &Counts) -> io::Result<()> {
    counts.connections.fetch_add(1, Relaxed);
    counts.round_trips.fetch_add(1, Relaxed);
    thread::sleep(ROUND_TRIP);
    let server = TcpStream::connect((Ipv4Addr::LOCALHOST, server_port))?;
    client.set_nonblocking(false)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let is_waiting = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| forward(client, &server, |_| is_waiting.store(true, Relaxed)));
        forward(&server, client, |bytes| {
            if bytes.len() != CLOSE_NOTIFY_BYTES && is_waiting.swap(false, Relaxed) {
                counts.round_trips.fetch_add(1, Relaxed);
            }
        });
    });
    Ok(())
}

/// Forwards one direction. It keeps reading while earlier bytes are delayed, so delays don't add
/// up.
fn forward(mut from: &TcpStream, mut to: &TcpStream, on_arrival: impl Fn(&[u8])) {
    let (sender, on_the_way) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(move || {
            let mut buffer = vec![0; 256 * 1024];
            while let Ok(n @ 1..) = from.read(&mut buffer) {
                _ = sender.send((Instant::now() + ROUND_TRIP / 2, buffer[..n].to_vec()));
            }
        });
        for (due, bytes) in on_the_way {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            on_arrival(&bytes);
            _ = to.write_all(&bytes); // The other direction passes on a closed connection.
        }
        _ = to.shutdown(Shutdown::Write);
    });
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_response_in_several_writes_counts_as_one_round_trip() -> io::Result<()> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let link = Link::to(listener.local_addr()?.port()).await?;
        let mut client = tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, link.port)).await?;
        let (mut server, _) = listener.accept().await?;
        assert_eq!((link.take_connections(), link.take_round_trips()), (1, 1));
        for _ in 0..3 {
            client.write_u8(1).await?;
            server.read_u8().await?;
            for piece in 0..2 {
                server.write_u8(piece).await?;
                assert_eq!(client.read_u8().await?, piece);
            }
        }
        assert_eq!((link.take_connections(), link.take_round_trips()), (0, 3));
        Ok(())
    }
}
