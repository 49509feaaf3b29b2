//! The read-only commands behind the console, run by a login with the role `outbox_admin` that
//! can't write.

use outbox_ops::Request;
use outbox_store::{Store, TimeLimits};
use outbox_tests::Database;
use serde_json::Value;

mod activity;
mod audit;
mod destinations;
mod limits;
mod messages;

async fn set_up() -> (Database, Store) {
    let db = Database::fresh().await;
    let store = db.read_only_store().await;
    (db, store)
}

/// Runs a request as the operator `ada`, and returns its reply.
pub(crate) async fn query(store: &Store, request: Value) -> Value {
    let request: Request = serde_json::from_value(request).unwrap();
    Box::pin(request.run(store, "ada", TimeLimits::default())).await.unwrap().read().unwrap()
}

/// One field of each object in an array.
fn column(objects: &Value, field: &str) -> Vec<Value> {
    objects.as_array().unwrap().iter().map(|object| object[field].clone()).collect()
}
