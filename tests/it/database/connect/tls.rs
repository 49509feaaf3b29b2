//! TLS to a real server with a private CA: certificate verification, error messages and channel
//! binding (SCRAM-SHA-256-PLUS).

use outbox_runtime::{connect, pool};
use outbox_tests::eventually;
use rcgen::{
    BasicConstraints, CertificateParams, IsCa, KeyPair, PKCS_ECDSA_P256_SHA256,
    PKCS_ECDSA_P384_SHA384, PKCS_ECDSA_P521_SHA512, PKCS_RSA_SHA256, PKCS_RSA_SHA384,
};
use rustls::server::Acceptor;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_rustls::LazyConfigAcceptor;

use super::impostor::Impostor;
use super::server::{Authority, Certificate, Server};
use super::{CA_FILE, MODE, PASSWORD, database, failure};

/// Returns the session's TLS version.
const VERSION: &str = "SELECT version FROM pg_stat_ssl WHERE pid = pg_backend_pid()";

fn requiring_binding(url: &str) -> String {
    format!("{url}?channel_binding=require")
}

#[tokio::test]
async fn a_server_with_a_private_ca_is_trusted_with_the_ca_file() {
    let authority = Authority::new();
    let certificate = authority.certify("localhost", &PKCS_ECDSA_P256_SHA256);
    let server = Server::start(&authority, &certificate).await;
    let database = database(&server.url("localhost"), &[(CA_FILE, &server.ca_file())]);
    let alone = connect(&database).await.unwrap();
    assert_eq!(alone.query_one(VERSION, &[]).await.unwrap().get::<_, &str>(0), "TLSv1.3");
    let pooled = pool(&database).unwrap().get().await.unwrap();
    assert_eq!(pooled.query_one(VERSION, &[]).await.unwrap().get::<_, &str>(0), "TLSv1.3");
}

/// Channel binding uses the hash of the certificate's signature. That depends on the CA, not on the
/// server's key.
#[tokio::test]
async fn channel_binding_works_with_rsa_and_ecdsa_and_with_sha256_and_sha384() {
    let first = Authority::new();
    let server = Server::start(&first, &first.certify("localhost", &PKCS_RSA_SHA256)).await;
    for (authority, key) in [
        (&PKCS_ECDSA_P256_SHA256, &PKCS_RSA_SHA256),
        (&PKCS_RSA_SHA256, &PKCS_RSA_SHA256),
        (&PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P256_SHA256),
        (&PKCS_RSA_SHA384, &PKCS_RSA_SHA256),
        (&PKCS_ECDSA_P384_SHA384, &PKCS_ECDSA_P384_SHA384),
        (&PKCS_ECDSA_P384_SHA384, &PKCS_RSA_SHA256),
    ] {
        let signer = Authority::signing_with(authority);
        server.change(&signer, &signer.certify("localhost", key)).await;
        let database =
            database(&requiring_binding(&server.url("localhost")), &[(CA_FILE, &server.ca_file())]);
        let connects = async || connect(&database).await.ok();
        eventually(&format!("channel binding with CA {authority:?} and key {key:?}"), connects)
            .await;
    }
}

/// The driver has no channel binding for ECDSA with SHA-512. This also proves that
/// `channel_binding=require` is enforced.
#[tokio::test]
async fn a_certificate_without_channel_binding_fails_only_if_binding_is_required() {
    let authority = Authority::signing_with(&PKCS_ECDSA_P521_SHA512);
    let certificate = authority.certify("localhost", &PKCS_ECDSA_P256_SHA256);
    let server = Server::start(&authority, &certificate).await;
    let ca_file = server.ca_file();
    let error = failure(&requiring_binding(&server.url("localhost")), &[(CA_FILE, &ca_file)]).await;
    assert_eq!(error.code(), "database_sign_in");
    assert!(error.to_string().contains("channel_binding=require"), "{error}");
    connect(&database(&server.url("localhost"), &[(CA_FILE, &ca_file)])).await.unwrap();
}

/// Channel binding is on by default, so the proxy can't forward the authentication.
#[tokio::test]
async fn channel_binding_detects_a_man_in_the_middle_with_a_trusted_certificate() {
    let authority = Authority::new();
    let certify = || authority.certify("localhost", &PKCS_ECDSA_P256_SHA256);
    let server = Server::start(&authority, &certify()).await;
    let impostor = Impostor::before(&server, &certify()).await;
    let error = failure(&impostor.url("localhost"), &[(CA_FILE, &server.ca_file())]).await;
    assert_eq!(error.code(), "database_sign_in");
    assert!(error.to_string().contains("channel binding"), "{error}");
    // Control: the same proxy works if it has the real server's certificate and key.
    let own = certify();
    server.change(&authority, &own).await;
    let twin = Impostor::before(&server, &own).await;
    let database = database(&twin.url("localhost"), &[(CA_FILE, &server.ca_file())]);
    let signed_in = async || connect(&database).await.ok();
    eventually("a sign-in through a server with the same certificate", signed_in).await;
}

/// A server could avoid channel binding by skipping SCRAM. That can't be forbidden by default,
/// because RDS requests IAM tokens in cleartext.
#[tokio::test]
async fn no_cleartext_password_is_sent_if_channel_binding_is_required() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("postgres://u:{PASSWORD}@{}/shop", listener.local_addr().unwrap());
    let (received, mut all_received) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let length = usize::try_from(stream.read_u32().await.unwrap()).unwrap();
            stream.read_exact(&mut vec![0; length - 4]).await.unwrap();
            // AuthenticationCleartextPassword.
            stream.write_all(b"R\0\0\0\x08\0\0\0\x03").await.unwrap();
            let mut rest = Vec::new();
            let _ = stream.read_to_end(&mut rest).await;
            received.send(rest).unwrap();
        }
    });
    let error = failure(&requiring_binding(&url), &[(MODE, "disable")]).await;
    assert_eq!(error.code(), "database_sign_in");
    for _ in 0..2 {
        assert_eq!(
            all_received.recv().await.unwrap(),
            b"",
            "neither the single nor the pooled connection may send a password"
        );
    }
}

#[tokio::test]
async fn a_server_with_a_private_ca_is_refused_without_the_ca_file() {
    let authority = Authority::new();
    let certificate = authority.certify("localhost", &PKCS_ECDSA_P256_SHA256);
    let server = Server::start(&authority, &certificate).await;
    let url = server.url("localhost");
    for mode in ["require", "verify-full"] {
        let error = failure(&url, &[(MODE, mode)]).await;
        assert_eq!(error.code(), "database_tls");
        let text = error.to_string();
        for part in
            [&format!("localhost:{}", server.port), "built-in", "set OUTBOX_DATABASE_CA_FILE"]
        {
            assert!(text.contains(part), "no {part} in {text}");
        }
    }
    let error = failure(&url, &[(MODE, "require"), ("OUTBOX_DATABASE_TRUST", "public")]).await;
    assert!(error.to_string().contains("not signed by a built-in or public CA"), "{error}");
    // The server requires TLS, so the error of a plain connection names the setting.
    let error = failure(&url, &[]).await;
    assert_eq!(error.code(), "database_sign_in");
    let text = error.to_string();
    assert!(text.contains("28000") && text.contains("OUTBOX_DATABASE_SSLMODE"), "{text}");
}

#[tokio::test]
async fn a_wrong_ca_file_fails_the_connection_and_is_named_in_the_error() {
    let (authority, other) = (Authority::new(), Authority::new());
    let certificate = authority.certify("localhost", &PKCS_ECDSA_P256_SHA256);
    let server = Server::start(&other, &certificate).await;
    let error = failure(&server.url("localhost"), &[(CA_FILE, &server.ca_file())]).await;
    assert_eq!(error.code(), "database_tls");
    let text = error.to_string();
    assert!(text.contains(&server.ca_file()) && text.contains(CA_FILE), "{text}");
}

#[tokio::test]
async fn a_certificate_for_another_host_is_refused() {
    let authority = Authority::new();
    let certificate = authority.certify("db.example.com", &PKCS_ECDSA_P256_SHA256);
    let server = Server::start(&authority, &certificate).await;
    for host in ["localhost", "127.0.0.1"] {
        let error = failure(&server.url(host), &[(CA_FILE, &server.ca_file())]).await;
        assert_eq!(error.code(), "database_tls");
        let text = error.to_string();
        for part in [host, "db.example.com", "another host name"] {
            assert!(text.contains(part), "no {part} in {text}");
        }
    }
}

/// psql accepts both, if the certificate is also its CA file.
#[tokio::test]
async fn the_error_for_a_home_made_certificate_says_what_it_needs() {
    let localhost = || vec!["localhost".to_owned()];
    for (names, is_ca) in
        [(localhost(), IsCa::Ca(BasicConstraints::Unconstrained)), (Vec::new(), IsCa::NoCa)]
    {
        let (mut params, key) =
            (CertificateParams::new(names).unwrap(), KeyPair::generate().unwrap());
        params.is_ca = is_ca;
        let mut authority = Authority::new();
        authority.pem = params.self_signed(&key).unwrap().pem();
        let certificate =
            Certificate { certificate: authority.pem.clone(), key: key.serialize_pem() };
        let server = Server::start(&authority, &certificate).await;
        let error = failure(&server.url("localhost"), &[(CA_FILE, &server.ca_file())]).await;
        assert!(error.to_string().contains("subjectAltName, and not be a CA's"), "{error}");
    }
}

/// Only Postgres 17 and later take direct TLS, so a stand-in reads the client's first message.
#[tokio::test]
async fn direct_tls_names_the_protocol_by_alpn() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let url = format!("postgres://u@{address}/shop?sslmode=require&sslnegotiation=direct");
    let offered = async {
        let (stream, _) = listener.accept().await.unwrap();
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await.unwrap();
        start.client_hello().alpn().map(|names| names.map(<[u8]>::to_vec).collect::<Vec<_>>())
    };
    let database = database(&url, &[]);
    let (offered, dropped) = tokio::join!(offered, connect(&database));
    assert_eq!(offered, Some(vec![b"postgresql".to_vec()]));
    let error = dropped.unwrap_err().to_string();
    assert!(error.contains("remove sslnegotiation=direct"), "{error}");
}

#[tokio::test]
async fn an_expired_certificate_is_refused_and_reported_as_expired() {
    let authority = Authority::new();
    let certificate = authority.certify_until("localhost", &PKCS_ECDSA_P256_SHA256, 2020);
    let server = Server::start(&authority, &certificate).await;
    let error = failure(&server.url("localhost"), &[(CA_FILE, &server.ca_file())]).await;
    assert_eq!(error.code(), "database_tls");
    let text = error.to_string();
    assert!(text.contains("localhost") && text.contains("has expired; renew it"), "{text}");
}

#[tokio::test]
async fn tls_1_2_is_accepted_and_older_versions_are_refused() {
    let authority = Authority::new();
    let certificate = authority.certify("localhost", &PKCS_RSA_SHA256);
    let at_most_1_2 = ["ssl_max_protocol_version=TLSv1.2"];
    let server = Server::start_with(&authority, &certificate, &at_most_1_2).await;
    let ca_file = server.ca_file();
    let database = database(&requiring_binding(&server.url("localhost")), &[(CA_FILE, &ca_file)]);
    let client = connect(&database).await.unwrap();
    assert_eq!(client.query_one(VERSION, &[]).await.unwrap().get::<_, &str>(0), "TLSv1.2");

    let at_most_1_1 = ["ssl_min_protocol_version=TLSv1", "ssl_max_protocol_version=TLSv1.1"];
    let server = Server::start_with(&authority, &certificate, &at_most_1_1).await;
    let error = failure(&server.url("localhost"), &[(CA_FILE, &server.ca_file())]).await;
    assert_eq!(error.code(), "database_tls");
    assert!(error.to_string().contains("allow TLS 1.2 or 1.3"), "{error}");
}

/// There is no fallback to an unencrypted connection.
#[tokio::test]
async fn a_server_without_tls_is_refused_if_tls_is_required() {
    let authority = Authority::new();
    let certificate = authority.certify("localhost", &PKCS_ECDSA_P256_SHA256);
    let server = Server::start_with(&authority, &certificate, &["ssl=off"]).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("postgres://u:{PASSWORD}@{}/shop", listener.local_addr().unwrap());
    tokio::spawn(async move {
        // N is Postgres' response if it doesn't offer TLS.
        while let Ok((mut stream, _)) = listener.accept().await {
            stream.write_all(b"N").await.unwrap();
        }
    });
    for url in [url, server.url("localhost")] {
        let error = failure(&url, &[(MODE, "require")]).await;
        assert_eq!(error.code(), "database_tls");
        assert!(error.to_string().contains("does not offer TLS"), "{error}");
    }
}
