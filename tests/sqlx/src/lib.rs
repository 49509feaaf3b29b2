//! Tests the feature `sqlx` of both crates beside tokio-postgres. `make check-features` runs them.

// Without the feature `sqlx`, Cargo would report these dependencies as unused.
use {
    anyhow as _, futures_executor as _, outbox_consumer as _, tokio_stream as _,
    tracing_subscriber as _,
};

/// A transaction compiles, and a pool doesn't:
///
/// ```
/// async fn send(db: &mut sqlx::PgTransaction<'_>, message: &outbox_producer::NewMessage) {
///     outbox_producer::sqlx::enqueue(db, message).await.unwrap();
/// }
/// ```
///
/// ```compile_fail
/// async fn send(db: &mut sqlx::PgPool, message: &outbox_producer::NewMessage) {
///     outbox_producer::sqlx::enqueue(db, message).await.unwrap();
/// }
/// ```
#[cfg(all(doctest, feature = "sqlx"))]
pub struct OnlyInATransaction;
