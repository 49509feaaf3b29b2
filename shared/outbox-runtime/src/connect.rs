//! Connections to the database and to AWS: credentials, TLS, the pool, and what a failure means.

pub(crate) mod aws;
mod carried;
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
mod refusal;
pub(crate) mod relay_pool;
pub(crate) mod tls;
