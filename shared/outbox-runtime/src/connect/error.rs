//! What can go wrong between a program and its database.

use std::path::PathBuf;

use crate::settings::SettingsError;

/// Why a program could not start or connect. Its text shows no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The settings are wrong; nothing was tried.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// `OUTBOX_DATABASE_CA_FILE` is missing, unreadable, or holds no certificate.
    #[error("cannot use the certificate authorities in {}: {problem}; check OUTBOX_DATABASE_CA_FILE", path.display())]
    CaFile {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        problem: String,
    },
    /// No answer, or the connection was lost: host, port, network, or the server is down.
    #[error("cannot reach the database {database}: {problem}")]
    Unreachable {
        /// Host and port, unless only a secret names them.
        server: Option<String>,
        /// Host, port, database and role.
        database: String,
        /// What happened, and what to check.
        problem: String,
    },
    /// The server offers no TLS, or its certificate is wrong. There is no fallback to plain text.
    #[error("TLS connection to the database {database} failed: {problem}")]
    Tls {
        /// Host, port, database and role.
        database: String,
        /// What happened, and what to check.
        problem: String,
    },
    /// No credentials to sign in with: the secret, or the AWS credentials that a token is signed
    /// with.
    #[error("no credentials for the database {database}: {problem}")]
    Credentials {
        /// Host, port, database and role.
        database: String,
        /// What happened, and what to check.
        problem: String,
        /// Whether the error is transient.
        is_transient: bool,
    },
    /// The host is a transaction pooler, but this work needs a direct connection.
    #[error(
        "the database {database} seems to be behind a transaction pooler, but migrate and bench \
         need a session of their own; put the server's own address in OUTBOX_DATABASE_URL, or in \
         OUTBOX_DATABASE_HOST and _PORT. Or use the pooler's port for session mode, with \
         OUTBOX_MIGRATION_SESSION_POOLER=true"
    )]
    Pooled {
        /// Host, port, database and role.
        database: String,
    },
    /// The server refuses this role, password or database.
    #[error("cannot log in to the database {database}: {problem}")]
    SignIn {
        /// The SQLSTATE, if the server gave one.
        sqlstate: Option<String>,
        /// Host, port, database and role.
        database: String,
        /// What happened, with its SQLSTATE, and what to check.
        problem: String,
    },
    /// The server is there but takes no work now: no slots left, starting, stopping, read-only.
    #[error("the database {database} is temporarily unavailable: {problem}")]
    Busy {
        /// Host, port, database and role.
        database: String,
        /// What happened, with its SQLSTATE, and what to check.
        problem: String,
    },
}

impl Error {
    /// The kind of error, as a label of few values.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Settings(_) => "settings",
            Self::CaFile { .. } => "ca_file",
            Self::Unreachable { .. } => "database_unreachable",
            Self::Tls { .. } => "database_tls",
            Self::Credentials { .. } => "database_credentials",
            Self::Pooled { .. } => "database_pooled",
            Self::SignIn { .. } => "database_sign_in",
            Self::Busy { .. } => "database_busy",
        }
    }

    /// Whether the same program may succeed later without anybody changing anything.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::Busy { .. } => true,
            Self::Credentials { is_transient, .. } => *is_transient,
            _ => false,
        }
    }
}
