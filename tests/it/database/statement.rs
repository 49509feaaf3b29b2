//! Helpers that prepare, run and explain the product's statements on a test's own connection.

mod files;

use outbox_store::Schema;
use outbox_tests::Database;
use tokio_postgres::{Client, Row};

pub(crate) use self::files::{Query, all, named};

/// Runs a statement once, on a new connection.
pub(crate) async fn run(db: &Database, name: &str, arguments: &str) -> Vec<Row> {
    let session = db.connect().await;
    prepare(&session, name).await;
    execute(&session, name, arguments).await
}

/// Prepares a statement under its own name.
pub(crate) async fn prepare(client: &Client, name: &str) {
    let query = named(name);
    let types = in_parentheses(&query.params.join(", "));
    let sql = query.render(&Schema::default());
    client.batch_execute(&format!("PREPARE \"{name}\"{types} AS {sql}")).await.unwrap();
}

/// Runs a prepared statement. The arguments are SQL expressions.
pub(crate) async fn execute(client: &Client, name: &str, arguments: &str) -> Vec<Row> {
    let arguments = in_parentheses(arguments);
    client.query(&format!("EXECUTE \"{name}\"{arguments}"), &[]).await.unwrap()
}

/// The plan of a prepared statement, with these options of EXPLAIN.
pub(crate) async fn explain(client: &Client, options: &str, name: &str, arguments: &str) -> String {
    let arguments = in_parentheses(arguments);
    let sql = format!("EXPLAIN ({options}) EXECUTE \"{name}\"{arguments}");
    let rows = client.query(&sql, &[]).await.unwrap();
    rows.iter().map(|row| row.get::<_, String>(0)).collect::<Vec<_>>().join("\n")
}

/// An empty list gets no parentheses, because `()` is a syntax error here.
fn in_parentheses(list: &str) -> String {
    if list.is_empty() { String::new() } else { format!("({list})") }
}
