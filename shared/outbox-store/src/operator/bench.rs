//! The scratch schema in which `outbox bench` times the real statements.
//!
//! One connection creates, fills, empties and drops it. The timed work goes through a
//! [`Store`](crate::Store), as for any outbox. Only this module chooses the schema's name, so it
//! can't drop or empty another schema. A session lock distinguishes a running bench's schema from
//! one that a killed bench left behind.

use std::ops::RangeInclusive;

use tokio_postgres::Client;
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::error::Error;
use crate::schema::migrate::migrate;
use crate::schema::name::Schema;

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
    fill: String,
    round_trip: String,
    written: String,
}

/// The facts about the server and the login that affect a bench.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BenchServer {
    /// The version that the server reports.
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftOver {
    /// Its name.
    pub name: String,
    /// Its size on disk.
    pub bytes: u64,
    /// The statement that drops it.
    pub drop_statement: String,
}

/// How much the whole server has written since it was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
        let fill = schema.statement(include_str!("bench/bench_fill.sql"));
        let round_trip = schema.statement(include_str!("bench/bench_round_trip.sql"));
        let written = schema.statement(include_str!("bench/bench_written.sql"));
        Ok(Self { client, schema, fill, round_trip, written })
    }

    /// The schema, for opening a [`Store`](crate::Store) on it.
    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    /// The statement that drops its schema.
    pub fn drop_statement(&self) -> String {
        format!("DROP SCHEMA {} CASCADE", self.schema.name())
    }

    /// Reads the server's settings and the login's rights.
    pub async fn server(&self) -> Result<BenchServer, Error> {
        let sql = self.schema.statement(include_str!("bench/bench_server.sql"));
        let row = self.client.query_typed_one(&sql, &[]).await?;
        Ok(BenchServer {
            version: row.get("server_version"),
            synchronous_commit: row.get("synchronous_commit"),
            fsync: row.get("fsync"),
            full_page_writes: row.get("full_page_writes"),
            takes_writes: row.get("takes_writes"),
            may_create: row.get("may_create"),
            grant_create: row.get("grant_create"),
            missing_roles: row.get("missing_roles"),
            may_create_roles: row.get("may_create_roles"),
        })
    }

    /// Lists the schemas that killed benches have left in this database, whoever owns them.
    pub async fn left_over(&self) -> Result<Vec<LeftOver>, Error> {
        let sql = self.schema.statement(include_str!("bench/bench_left_over.sql"));
        let rows = self.client.query_typed(&sql, &[(&LOCK, Type::INT8)]).await?;
        let left_over = rows.iter().map(|row| LeftOver {
            name: row.get("name"),
            bytes: row.get::<_, i64>("bytes").unsigned_abs(),
            drop_statement: row.get("drop_statement"),
        });
        Ok(left_over.collect())
    }

    /// Creates the schema and installs the outbox in it.
    ///
    /// # Errors
    /// After an error, the schema may exist. Call [`Bench::remove`].
    pub async fn create(&mut self) -> Result<(), Error> {
        // Take the lock in the same transaction, so that no other bench mistakes the schema for a
        // leftover.
        let sql = self.schema.statement(include_str!("bench/bench_hold.sql"));
        let transaction = self.client.transaction().await?;
        transaction.batch_execute(&format!("CREATE SCHEMA {}", self.schema.quoted())).await?;
        let key = [(&LOCK as _, Type::INT8), (&self.schema.name() as _, Type::TEXT)];
        transaction.query_typed(&sql, &key).await?;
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
        let params = [
            (numbers.start() as _, Type::INT8),
            (numbers.end() as _, Type::INT8),
            (&i64::from(n_groups) as _, Type::INT8),
            (&payload as _, Type::TEXT),
        ];
        self.client.query_typed(&self.fill, &params).await?;
        Ok(())
    }

    /// Deletes all messages.
    pub async fn empty(&self) -> Result<(), Error> {
        let truncate = format!("TRUNCATE {}.message", self.schema.quoted());
        Ok(self.client.batch_execute(&truncate).await?)
    }

    /// Makes one round trip to the server.
    pub async fn round_trip(&self) -> Result<(), Error> {
        self.client.query_typed(&self.round_trip, &[]).await?;
        Ok(())
    }

    /// How much the server has written so far. Returns `None` if it refuses the query, as some
    /// managed servers do.
    ///
    /// # Errors
    /// [`Error::Database`], if the connection is lost.
    pub async fn written(&self) -> Result<Option<Written>, Error> {
        match self.client.query_typed_one(&self.written, &[]).await {
            Ok(row) => Ok(Some(Written {
                wal_bytes: row.get("wal_bytes"),
                next_transaction: row.get("next_transaction"),
            })),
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
