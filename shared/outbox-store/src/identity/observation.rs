//! What an outbox says about itself, and the questions that only the list of sources can answer.

use std::net::IpAddr;
use std::time::SystemTime;

use futures_util::future::BoxFuture;
use tokio_postgres::Row;
use uuid::Uuid;

/// An outbox at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// `None` before its first use.
    pub id: Option<Uuid>,
    /// The source that it has recorded.
    pub source: Option<String>,
    /// Equal for two connections that lead to the very same outbox.
    pub table: LiveTable,
    /// Where it was last used.
    pub(super) home: Option<Location>,
    pub(super) here: Location,
    is_standby: bool,
}

/// A table on a running server. A snapshot has the same oids, but its server has started at another
/// microsecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LiveTable {
    server_since: SystemTime,
    database_oid: u32,
    table_oid: u32,
}

/// Where an outbox is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) server: String,
    server_since: SystemTime,
    pub(super) database_oid: u32,
    pub(super) schema: String,
    pub(super) table_oid: u32,
}

/// The source that a store was opened for.
pub trait ListedSource: Send + Sync {
    /// Its name.
    fn name(&self) -> &str;

    /// Decides whether it may have an outbox that has recorded another source, or none.
    fn admit<'a>(&'a self, outbox: &'a Observation) -> BoxFuture<'a, Result<Admitted, Refused>>;

    /// The id of another source's outbox. `None` if that source is not listed, or can't be reached.
    fn id_of<'a>(&'a self, other: &'a str) -> BoxFuture<'a, Option<Uuid>>;
}

/// Whether a source may have an outbox, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admitted {
    /// It is the source `default`, and the outbox was a single one until now.
    AsDefault,
    /// The recorded source has another outbox with the same id.
    AsCopy,
    /// It may not: the recorded source leads to an outbox that is not its own either.
    Swapped,
    /// No other source has this outbox or its id.
    Unrivalled,
}

/// Why a source may not have an outbox.
#[derive(Debug)]
pub struct Refused {
    /// What is wrong, and what to do.
    pub problem: String,
    /// Whether a later try may succeed.
    pub is_transient: bool,
}

impl Observation {
    pub(super) fn of(rows: &[Row], schema: &str) -> Self {
        let first_use = |row: &&Row| row.get::<_, Option<SystemTime>>("first_used_at");
        let row = rows.iter().min_by_key(first_use).expect("the view always has a row");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();

        let id: Option<Uuid> = row.get("id");
        let home = id.map(|_| Location {
            server: row.get("server"),
            server_since: row.get("server_since"),
            database_oid: row.get("database_oid"),
            schema: text(row.get("schema_name")),
            table_oid: row.get("table_oid"),
        });

        // A socket and all loopback addresses count as one address.
        let address = row.get::<_, Option<IpAddr>>("live_address").filter(|it| !it.is_loopback());
        let address = address.map_or("localhost".to_owned(), |it| it.to_string());
        let server = format!("{address}:{}", row.get::<_, &str>("live_port"));
        let (database_oid, table_oid) = (row.get("live_database_oid"), row.get("live_table_oid"));
        let server_since = row.get("live_since");

        Self {
            id,
            is_standby: row.get("is_standby"),
            source: row.get::<_, Option<&[u8]>>("source").map(text),
            table: LiveTable { server_since, database_oid, table_oid },
            home,
            here: Location {
                server,
                server_since,
                database_oid,
                schema: schema.to_owned(),
                table_oid,
            },
        }
    }

    /// Whether both are one outbox: the very same table, or that table on a standby.
    pub fn is_same_outbox(&self, other: &Self) -> bool {
        let marks = |it: &Self| (it.id, it.table.database_oid, it.table.table_oid);
        let has_standby = self.is_standby || other.is_standby;
        self.table == other.table
            || (has_standby && self.id.is_some() && marks(self) == marks(other))
    }

    /// Whether it is in use under another source than the one that its copy has recorded.
    pub(super) fn has_left(&self, copy: &Self) -> bool {
        self.source != copy.source
            && self.home.as_ref().is_some_and(|home| home.is_same(&self.here))
    }
}

impl Location {
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.is_same_table(other) && self.schema == other.schema
    }

    pub(super) fn has_restarted(&self, earlier: &Self) -> bool {
        self.server_since != earlier.server_since
    }

    /// Renaming a schema or a database keeps the table.
    pub(super) fn is_same_table(&self, other: &Self) -> bool {
        self.database_oid == other.database_oid && self.has_table_like(other)
    }

    /// A database that is made from a template keeps the oids of its tables, and a restored one
    /// doesn't.
    pub(super) fn is_template_of(&self, other: &Self) -> bool {
        self.database_oid != other.database_oid && self.has_table_like(other)
    }

    fn has_table_like(&self, other: &Self) -> bool {
        // The address outlasts a restart, and the start is the same on every route to the server.
        (self.server == other.server || !self.has_restarted(other))
            && self.table_oid == other.table_oid
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    fn seen(server: &str, started: u64, is_standby: bool) -> Observation {
        let (server_since, database_oid, table_oid) =
            (UNIX_EPOCH + Duration::from_secs(started), 1, 2);
        let (server, schema) = (server.to_owned(), "outbox".to_owned());
        let here = Location { server, server_since, database_oid, schema, table_oid };
        let table = LiveTable { server_since, database_oid, table_oid };
        Observation { id: Some(Uuid::max()), source: None, table, home: None, here, is_standby }
    }

    /// Both differ on a server that was restored from a disk snapshot.
    #[test]
    fn equal_oids_mean_the_same_table_if_the_servers_address_or_start_time_matches() {
        let home = seen("a", 1, false).here;
        let others = [seen("a", 2, false), seen("b", 1, false), seen("b", 2, false)];
        assert_eq!(others.map(|it| it.here.is_same_table(&home)), [true, true, false]);
    }

    #[test]
    fn a_standby_has_the_same_outbox_and_a_snapshot_does_not() {
        let primary = seen("a", 1, false);
        assert!(seen("b", 2, true).is_same_outbox(&primary));
        assert!(!seen("b", 2, false).is_same_outbox(&primary));
    }
}
