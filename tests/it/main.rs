//! The integration tests: real Postgres, real SQS and SNS protocol, the real programs.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod application;
mod cli;
mod database;
mod function;
mod operations;
mod relay;
mod repository;
mod schema;
mod targets;
