//! A man in the middle between a program and its database. It terminates TLS with its own
//! certificate.

use std::sync::Arc;

use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::PASSWORD;
use super::server::{Certificate, Server};

/// Postgres' `SSLRequest` message: its length and its code.
const REQUEST_FOR_TLS: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

/// A running proxy. It stops with the test's runtime.
pub(super) struct Impostor {
    port: u16,
}

impl Impostor {
    pub(super) async fn before(server: &Server, certificate: &Certificate) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (acceptor, connector) = (certificate.acceptor(), connector(&server.ca_file()));
        let upstream = server.port;
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(forward(stream, upstream, acceptor.clone(), connector.clone()));
            }
        });
        Self { port }
    }

    pub(super) fn url(&self, host: &str) -> String {
        format!("postgres://postgres:{PASSWORD}@{host}:{}/postgres", self.port)
    }
}

async fn forward(
    mut client: TcpStream,
    upstream: u16,
    acceptor: TlsAcceptor,
    connector: TlsConnector,
) {
    let mut request = [0; 8];
    client.read_exact(&mut request).await.unwrap();
    assert_eq!(request, REQUEST_FOR_TLS);
    client.write_all(b"S").await.unwrap();
    // The other side may hang up at any time.
    let Ok(mut client) = acceptor.accept(client).await else { return };

    let mut upstream = TcpStream::connect(("127.0.0.1", upstream)).await.unwrap();
    upstream.write_all(&REQUEST_FOR_TLS).await.unwrap();
    assert_eq!(upstream.read_u8().await.unwrap(), b'S');
    let name = ServerName::try_from("localhost").unwrap();
    let Ok(mut upstream) = connector.connect(name, upstream).await else { return };
    let _ = copy_bidirectional(&mut client, &mut upstream).await;
}

fn connector(ca_file: &str) -> TlsConnector {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca_file).unwrap()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    TlsConnector::from(Arc::new(config))
}
