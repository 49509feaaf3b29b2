//! A scratch database with an outbox, and both drivers' pools for it.

use std::process::Command;

use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, Executor, PgPool};
use tokio_postgres::NoTls;
use uuid::Uuid;

pub(crate) struct Database {
    pub(crate) sqlx: PgPool,
    pub(crate) tokio: deadpool_postgres::Pool,
    name: String,
}

impl Database {
    pub(crate) async fn with_schema(schema: &str) -> Self {
        let name = format!("sqlx_{}", Uuid::new_v4().simple());
        on_server(&format!("CREATE DATABASE {name}"));
        let options = server_url().parse::<PgConnectOptions>().unwrap().database(&name);
        let mut config: tokio_postgres::Config = server_url().parse().unwrap();
        config.dbname(&name);
        let manager = deadpool_postgres::Manager::new(config, NoTls);
        let tokio = deadpool_postgres::Pool::builder(manager).build().unwrap();
        let db = Self { sqlx: PgPool::connect_lazy_with(options), tokio, name };
        let mut outbox = Command::new("outbox");
        db.execute(&run(outbox.args(["migrate", "--print-sql"]).env("OUTBOX_SCHEMA", schema)))
            .await;
        db
    }

    pub(crate) async fn execute(&self, sql: &str) {
        self.sqlx.execute(AssertSqlSafe(sql)).await.unwrap();
    }

    pub(crate) async fn texts(&self, sql: &'static str) -> Vec<String> {
        sqlx::query_scalar(sql).fetch_all(&self.sqlx).await.unwrap()
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        on_server(&format!("DROP DATABASE {} WITH (FORCE)", self.name));
    }
}

fn server_url() -> String {
    std::env::var("DATABASE_URL").expect("DATABASE_URL must be set")
}

fn on_server(sql: &str) {
    run(Command::new("psql").args([&server_url(), "--no-psqlrc", "--command", sql]));
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
