//! The scratch schema in which `outbox bench` times the real statements.
//!
//! One connection creates, fills, empties and drops it. The timed work goes through a
//! [`Store`](outbox_store::Store), as for any outbox. Only this module chooses the schema's name, so it
//! can't drop or empty another schema. A session lock distinguishes a running bench's schema from
//! one that a killed bench left behind.

use std::ops::RangeInclusive;

use macro_rules_attribute::derive;
use outbox_store::statement::{self, FromRow, sql};
use outbox_store::{Client, Error, Schema, migrate};
use uuid::Uuid;

/// The upper half of the advisory lock's key. The lower half is the schema's oid.
const LOCK: i64 = 0x006f_7862;

/// Limits the waits for locks and statements. The idle timeout is off, because this connection has
/// nothing to do during a round.
const SESSION: &str =
    "SET lock_timeout = '10s'; SET statement_timeout = '2min'; SET idle_session_timeout = 0";

/// A bench's schema, and the connection that holds its lock. The schema exists from
/// [`Bench::create`] until [`Bench::remove`].
pub struct Bench {
    client: Client,
    schema: Schema,
}

/// The facts about the server and the login that affect a bench.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
pub struct BenchServer {
    /// The version that the server reports.
    #[derive_args(column = "server_version")]
    pub version: String,
    /// The setting's value in this session.
    pub synchronous_commit: String,
    /// The setting's value.
    pub fsync: String,
    /// The setting's value.
    pub full_page_writes: String,
    /// False on a replica or a read-only server.
    pub takes_writes: bool,
    /// Whether the login may create a schema.
    pub may_create: bool,
    /// The statement that grants that right.
    pub grant_create: String,
    /// The outbox's roles that the cluster lacks.
    pub missing_roles: Vec<String>,
    /// Whether the login may create them.
    pub may_create_roles: bool,
}

/// A schema that a killed bench has left behind.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
pub struct LeftOver {
    /// Its name.
    pub name: String,
    /// Its size on disk.
    #[derive_args(map = i64::unsigned_abs)]
    pub bytes: u64,
    /// The statement that drops it.
    pub drop_statement: String,
}

/// How much the whole server has written since it was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, FromRow!)]
pub struct Written {
    /// Bytes of WAL.
    pub wal_bytes: i64,
    /// Number of the next transaction that writes.
    pub next_transaction: i64,
}

impl Bench {
    /// Prepares a bench, but creates nothing yet. The connection must be direct, because the bench
    /// holds a session lock.
    pub async fn new(client: Client) -> Result<Self, Error> {
        let random = Uuid::new_v4().simple().to_string();
        let schema = Schema::new(format!("outbox_bench_{}", &random[..12]));
        let schema = schema.expect("it is short and has nothing but letters and digits");
        client.batch_execute(SESSION).await?;
        Ok(Self { client, schema })
    }

    /// The schema, for opening a [`Store`](outbox_store::Store) on it.
    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    /// The statement that drops its schema.
    pub fn drop_statement(&self) -> String {
        format!("DROP SCHEMA {} CASCADE", self.schema.name())
    }

    /// Reads the server's settings and the login's rights.
    pub async fn server(&self) -> Result<BenchServer, Error> {
        Ok(statement::query(&self.client, &self.schema, sql!("bench/bench_server.sql")).await?)
    }

    /// Lists the schemas that killed benches have left in this database, whoever owns them.
    pub async fn left_over(&self) -> Result<Vec<LeftOver>, Error> {
        Ok(statement::query(&self.client, &self.schema, sql!("bench/bench_left_over.sql", LOCK))
            .await?)
    }

    /// Creates the schema and installs the outbox in it.
    ///
    /// # Errors
    /// After an error, the schema may exist. Call [`Bench::remove`].
    pub async fn create(&mut self) -> Result<(), Error> {
        // Take the lock in the same transaction, so that no other bench mistakes the schema for a
        // leftover.
        let transaction = self.client.transaction().await?;
        transaction.batch_execute(&format!("CREATE SCHEMA {}", self.schema.quoted())).await?;
        let name = self.schema.name();
        let hold = sql!("bench/bench_hold.sql", LOCK, name);
        statement::query::<()>(&transaction, &self.schema, hold).await?;
        transaction.commit().await?;
        migrate(&mut self.client, &self.schema).await?;
        Ok(())
    }

    /// Inserts messages with these numbers for the destination `bench`, spread over `n_groups`
    /// groups, or without groups if that is 0. Each has this payload, with its number at the start.
    ///
    /// # Errors
    /// After an error, none of them is inserted.
    pub async fn fill(
        &self,
        numbers: RangeInclusive<i64>,
        n_groups: u32,
        payload: &str,
    ) -> Result<(), Error> {
        let ((first, last), n_groups) = (numbers.into_inner(), i64::from(n_groups));
        let fill = sql!("bench/bench_fill.sql", first, last, n_groups, payload);
        Ok(statement::query(&self.client, &self.schema, fill).await?)
    }

    /// Deletes all messages.
    pub async fn empty(&self) -> Result<(), Error> {
        let truncate = format!("TRUNCATE {}.message", self.schema.quoted());
        Ok(self.client.batch_execute(&truncate).await?)
    }

    /// Makes one round trip to the server.
    pub async fn round_trip(&self) -> Result<(), Error> {
        Ok(statement::query(&self.client, &self.schema, sql!("bench/bench_round_trip.sql")).await?)
    }

    /// How much the server has written so far. Returns `None` if it refuses the query, as some
    /// managed servers do.
    pub async fn written(&self) -> Result<Option<Written>, Error> {
        match statement::query(&self.client, &self.schema, sql!("bench/bench_written.sql")).await {
            Ok(written) => Ok(Some(written)),
            Err(error) if error.as_db_error().is_some() && !error.is_closed() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Continues on a new connection, after the old one was lost.
    pub async fn reconnect(&mut self, client: Client) -> Result<(), Error> {
        client.batch_execute(SESSION).await?;
        self.client = client;
        Ok(())
    }

    /// Drops the schema and everything in it, if it exists.
    ///
    /// # Errors
    /// After an error, the schema still exists.
    pub async fn remove(&self) -> Result<(), Error> {
        let drop = format!("DROP SCHEMA IF EXISTS {} CASCADE", self.schema.quoted());
        Ok(self.client.batch_execute(&drop).await?)
    }
}
