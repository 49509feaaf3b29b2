//! Helpers that prepare, run and explain the product's statements on a test's own connection.

#[rustfmt::skip]
mod ops;

use std::sync::LazyLock;

use outbox_store::Schema;
use outbox_store::queries::{self, Query};
use outbox_store::statement::marks::with_included;
use outbox_tests::Database;
use tokio_postgres::{Client, Row};

/// The statements of the store and of the operator's commands, with the lines that they include.
pub(crate) fn all() -> impl Iterator<Item = &'static Query> {
    static OF_OPS: LazyLock<Vec<Query>> = LazyLock::new(|| {
        let whole = |query: &Query| with_included(query.sql, outbox_ops::shared_file).leak();
        ops::ALL.iter().map(|query| Query { sql: whole(query), ..*query }).collect()
    });
    queries::ALL.iter().chain(&*OF_OPS)
}

/// The same statements, as their files have them.
pub(crate) fn as_written() -> impl Iterator<Item = &'static Query> {
    queries::ALL.iter().chain(ops::ALL)
}

pub(crate) fn named(name: &str) -> &'static Query {
    all().find(|query| query.name == name).unwrap()
}

/// Runs a statement once, on a new connection.
pub(crate) async fn run(db: &Database, name: &str, arguments: &str) -> Vec<Row> {
    let session = db.connect().await;
    prepare(&session, name).await;
    execute(&session, name, arguments).await
}

/// Prepares a statement under its own name.
pub(crate) async fn prepare(client: &Client, name: &str) {
    let query = named(name);
    // An array type's name is its element's name with a leading underscore.
    let types = query.params.iter().map(|t| match t.name().strip_prefix('_') {
        Some(element) => format!("{element}[]"),
        None => t.name().to_owned(),
    });
    let types = in_parentheses(&types.collect::<Vec<_>>().join(", "));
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
