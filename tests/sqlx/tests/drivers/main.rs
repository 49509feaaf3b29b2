//! sqlx must give the same rows, results, errors and logs as tokio-postgres.
//! The tests need a superuser's `DATABASE_URL`, and the program `outbox` on the `PATH`.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod cases;
mod consumer;
mod database;
mod producer;
