//! Connections to the database and to AWS: credentials, TLS, the pool, and what a failure means.
//!
//! Six files deal with failures. From the driver to the user:
//!
//! ```text
//! classify.rs  why the driver failed
//! error.rs     the kinds of failure to connect
//! explain.rs   the driver's error as one of those, with what to check
//! advice.rs    its advice for a refused sign-in, a certificate or a tunnel
//! describe.rs  any error of the store as a code and a sentence, for logs and responses
//! failure.rs   any error as the `Failure` that a command reports
//! ```

mod advice;
mod attempt;
pub(crate) mod aws;
mod carried;
mod classify;
pub(crate) mod closable;
mod connector;
pub(crate) mod credentials;
pub(crate) mod database;
pub(crate) mod describe;
pub(crate) mod direct;
pub(crate) mod doorbell;
pub(crate) mod error;
pub(crate) mod explain;
mod failure;
pub(crate) mod hashed_login;
mod idle;
mod lifetime;
pub(crate) mod relay_pool;
pub(crate) mod tls;
