//! Tests the feature `sqlx` of both crates beside tokio-postgres. `make examples` runs them.
//! They are in this workspace so that the project's own build needs no sqlx.
//!
//! A transaction compiles, and a pool doesn't:
//!
//! ```
//! async fn send(db: &mut sqlx::PgTransaction<'_>, message: &outbox_producer::NewMessage) {
//!     outbox_producer::sqlx::enqueue(db, message).await.unwrap();
//! }
//! ```
//!
//! ```compile_fail
//! async fn send(db: &mut sqlx::PgPool, message: &outbox_producer::NewMessage) {
//!     outbox_producer::sqlx::enqueue(db, message).await.unwrap();
//! }
//! ```
