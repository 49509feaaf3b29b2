//! Whether a connection has one session of the server to itself.
//!
//! At sign-in, the server gives the client its process id for cancel requests. A pooler that shares
//! sessions has to make one up. So the connection is direct if that id is the session's own.
//!
//! The driver has no getter for the id. It can write a cancel request to any stream, though, so we
//! let it write one to memory.

use std::future::{Ready, ready};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Client;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

use crate::error::Error;

/// The protocol's code for a cancel request. The process id follows it.
const CANCEL_REQUEST: i32 = 80_877_102;

pub(crate) async fn is_direct(client: &Client) -> Result<bool, Error> {
    let rows = client.query_typed(include_str!("backend.sql"), &[]).await?;
    let expected = [CANCEL_REQUEST, rows[0].get("pid")].map(i32::to_be_bytes).concat();
    let mut request = Vec::new();
    let written =
        client.cancel_token().cancel_query_raw(MemoryStream(&mut request), NoHandshake).await;
    Ok(written.is_ok() && request.windows(expected.len()).any(|bytes| bytes == expected))
}

/// A stream that collects what is written, and agrees to TLS.
struct MemoryStream<'a>(&'a mut Vec<u8>);

impl AsyncRead for MemoryStream<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        answer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        answer.put_slice(b"S");
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MemoryStream<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl TlsStream for MemoryStream<'_> {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

/// Takes the place of TLS, which the driver demands if the real connection does.
struct NoHandshake;

impl<'a> TlsConnect<MemoryStream<'a>> for NoHandshake {
    type Stream = MemoryStream<'a>;
    type Error = io::Error;
    type Future = Ready<io::Result<MemoryStream<'a>>>;

    fn connect(self, stream: MemoryStream<'a>) -> Self::Future {
        ready(Ok(stream))
    }
}
