//! Simulates a database that is unreachable at first.

use std::net::Ipv4Addr;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use url::Url;

/// A loopback port that doesn't respond until `opens_to` is called.
pub(super) enum UnreachablePort {
    /// Nothing listens.
    Refuses(TcpSocket),
    /// The kernel completes the TCP handshake, but nothing responds.
    Silent(TcpListener),
}

impl UnreachablePort {
    pub(super) fn refuses() -> Self {
        Self::Refuses(bound())
    }

    pub(super) fn is_silent() -> Self {
        Self::Silent(bound().listen(16).unwrap())
    }

    /// Host and port.
    pub(super) fn address(&self) -> String {
        match self {
            Self::Refuses(socket) => socket.local_addr(),
            Self::Silent(listener) => listener.local_addr(),
        }
        .unwrap()
        .to_string()
    }

    /// Rewrites the URL to point to this port.
    pub(super) fn url(&self, url: &str) -> String {
        let (mut url, address) = (Url::parse(url).unwrap(), self.address());
        let (host, port) = address.split_once(':').unwrap();
        url.set_host(Some(host)).unwrap();
        url.set_port(Some(port.parse().unwrap())).unwrap();
        url.into()
    }

    /// Starts forwarding connections to the server of this URL.
    pub(super) fn opens_to(self, url: &str) {
        let url = Url::parse(url).unwrap();
        let server = format!("{}:{}", url.host().unwrap(), url.port().unwrap_or(5432));
        let listener = match self {
            Self::Refuses(socket) => socket.listen(16).unwrap(),
            Self::Silent(listener) => listener,
        };
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let mut upstream = TcpStream::connect(&server).await.unwrap();
                // Either side may disconnect at any time.
                tokio::spawn(async move { copy_bidirectional(&mut client, &mut upstream).await });
            }
        });
    }
}

fn bound() -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    socket
}
