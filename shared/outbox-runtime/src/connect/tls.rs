//! TLS to the database: where there is TLS, certificate and host name are verified.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore, crypto};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::connect::error::Error;
use crate::file;
use crate::settings::{Database, Security};

mod roots;

/// The start of a certificate in DER instead of PEM, as Windows exports it.
const DER_START: &[u8] = &[0x30, 0x82];

/// The driver's TLS connector for these settings.
pub(crate) fn connector(database: &Database) -> Result<MakeRustlsConnect, Error> {
    build(&database.security, database.parameters.has_direct_tls())
}

fn build(security: &Security, is_direct: bool) -> Result<MakeRustlsConnect, Error> {
    let roots = trusted(security)?;
    // The provider is named here, so that no program has to install one for the whole process
    // first.
    let mut config =
        ClientConfig::builder_with_provider(Arc::new(crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("aws-lc-rs has the cipher suites of TLS 1.2 and 1.3")
            .with_root_certificates(roots)
            .with_no_client_auth();
    if is_direct {
        // Postgres drops a direct TLS connection that doesn't name its protocol by ALPN.
        config.alpn_protocols = vec![b"postgresql".to_vec()];
    }
    Ok(MakeRustlsConnect::new(config))
}

fn trusted(security: &Security) -> Result<RootCertStore, Error> {
    Ok(match security {
        Security::Plain => RootCertStore::empty(),
        Security::Verified { ca_file: None } => roots::built_in(),
        Security::Verified { ca_file: Some(path) } => read_roots(path)?,
        Security::Public => roots::with_public(),
    })
}

/// Trusts only the file's authorities. A user who names their own doesn't want the built-in ones.
fn read_roots(path: &Path) -> Result<RootCertStore, Error> {
    let refuse = |problem: String| Error::CaFile { path: path.to_owned(), problem };
    let file = file::read(path).map_err(|error| refuse(error.to_string()))?;
    let mut roots = RootCertStore::empty();
    if file.starts_with(DER_START) {
        roots.add(file.into()).map_err(|error| refuse(error.to_string()))?;
    } else {
        add(&mut roots, &file).map_err(refuse)?;
    }
    if roots.is_empty() {
        let forms = "in DER, or in PEM as UTF-8 or UTF-16 with a byte order mark";
        Err(refuse(format!("the file contains no certificate {forms}")))
    } else {
        Ok(roots)
    }
}

fn add(roots: &mut RootCertStore, pem: &[u8]) -> Result<(), String> {
    for certificate in CertificateDer::pem_slice_iter(pem) {
        let certificate = certificate.map_err(|error| error.to_string())?;
        roots.add(certificate).map_err(|error| error.to_string())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Neon's certificates lead to ISRG Root X1.
    #[test]
    fn public_cas_are_trusted_only_on_request_and_in_addition_to_amazons() {
        let trusts = |security: &Security| {
            let roots = trusted(security).expect("no file is read").roots;
            ["ISRG Root X1", "Amazon Root CA 1", "Amazon RDS eu-west-1"].map(|name| {
                roots.iter().any(|root| String::from_utf8_lossy(&root.subject).contains(name))
            })
        };
        assert_eq!(trusts(&Security::Verified { ca_file: None }), [false, true, true]);
        assert_eq!(trusts(&Security::Public), [true, true, true]);
    }

    #[test]
    fn a_connector_can_be_built_without_a_ca_file() {
        assert!(build(&Security::Verified { ca_file: None }, false).is_ok());
        assert!(build(&Security::Plain, false).is_ok());
    }

    #[test]
    fn a_ca_file_may_be_utf_16_or_der_as_windows_saves_it() {
        let pem = String::from_utf8_lossy(include_bytes!("../../roots/amazon.pem"));
        let first = CertificateDer::pem_slice_iter(pem.as_bytes()).next();
        let der = first.expect("there are five").expect("it is a certificate").to_vec();
        let utf16: Vec<u8> = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (name, saved) in [("utf16", [b"\xff\xfe", &utf16[..]].concat()), ("der", der)] {
            let file = format!("outbox-ca-{}-{name}.pem", std::process::id());
            let path = std::env::temp_dir().join(file);
            std::fs::write(&path, saved).expect("the temporary directory is writable");
            assert!(read_roots(&path).is_ok(), "{name}");
            drop(std::fs::remove_file(path));
        }
    }

    #[test]
    fn a_ca_file_without_a_valid_certificate_is_refused_with_its_path() {
        let key = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n";
        let broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        for (name, text) in [
            ("absent", None),
            ("empty", Some("")),
            ("key", Some(key)),
            ("broken", Some(broken)),
            ("cut", Some("-----BEGIN CERTIFICATE-----\nAAAA\n")),
        ] {
            let file = format!("outbox-ca-{}-{name}.pem", std::process::id());
            let path = std::env::temp_dir().join(file);
            if let Some(text) = text {
                std::fs::write(&path, text).expect("the temporary directory is writable");
            }
            let error = build(&Security::Verified { ca_file: Some(path.clone()) }, false);
            let error = error.err().expect(name).to_string();
            assert!(error.contains(path.to_str().expect("ASCII")), "{error}");
            assert!(error.contains("OUTBOX_DATABASE_CA_FILE"), "{error}");
            drop(std::fs::remove_file(path));
        }
    }
}
