//! Moving from another outbox (docs/migrating/another-outbox.md). A view replaces the old table, so
//! producers don't change, and the backlog is imported.

use outbox_tests::Database;
use tokio_postgres::error::DbError;

mod debezium;
mod hand_made;
mod import;
mod manual;
mod numeric_ids;
mod privileges;
mod switch;
mod switch_back;
mod upgrade;

/// A kind of old outbox table, with the names that its scripts use.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    /// The prefix of its scripts in sql/migrate-in.
    file: &'static str,
    /// The table's name, as the scripts spell it.
    table: &'static str,
    old_table: &'static str,
    create: &'static str,
    id: &'static str,
    message_type: &'static str,
    payload: &'static str,
    created_at: &'static str,
    import: &'static str,
}

/// The table from the documentation of Debezium's event router, without the optional columns.
pub(crate) const ROUTER: Shape = Shape {
    file: "debezium",
    table: "public.outboxevent",
    old_table: "public.outboxevent_old",
    create: "CREATE TABLE public.outboxevent (id uuid NOT NULL PRIMARY KEY, aggregatetype varchar(255) NOT NULL,
             aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload jsonb)",
    id: "id",
    message_type: "type",
    payload: "payload",
    created_at: "\"timestamp\"",
    import: "migrate_in.import_outboxevent(since => '-infinity', most => ",
};

/// The table that Debezium's Quarkus extension creates.
pub(crate) const QUARKUS: Shape = Shape {
    create: "CREATE TABLE public.outboxevent (id uuid NOT NULL PRIMARY KEY, aggregatetype varchar(255) NOT NULL,
             aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, \"timestamp\" timestamp NOT NULL,
             payload varchar(8000), tracingspancontext varchar(256))",
    ..ROUTER
};

pub(crate) const EF_CORE: Shape = Shape {
    file: "ef-core",
    table: "public.\"OutboxMessages\"",
    old_table: "public.\"OutboxMessages_old\"",
    create: "CREATE TABLE public.\"OutboxMessages\" (\"Id\" uuid NOT NULL, \"Type\" text NOT NULL,
             \"Payload\" text NOT NULL, \"CreatedAt\" timestamp with time zone NOT NULL,
             \"ProcessedAt\" timestamp with time zone, CONSTRAINT \"PK_OutboxMessages\" PRIMARY KEY (\"Id\"))",
    id: "\"Id\"",
    message_type: "\"Type\"",
    payload: "\"Payload\"",
    created_at: "\"CreatedAt\"",
    import: "migrate_in.import_outboxmessages(most => ",
};

pub(crate) const SNAKE_CASE: Shape = Shape {
    file: "snake-case",
    table: "public.outbox_messages",
    old_table: "public.outbox_messages_old",
    create: "CREATE TABLE public.outbox_messages (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), type varchar(100) NOT NULL,
             payload jsonb NOT NULL, created_at timestamp NOT NULL DEFAULT now(), processed_at timestamp)",
    id: "id",
    message_type: "type",
    payload: "payload",
    created_at: "created_at",
    import: "migrate_in.import_outbox_messages(most => ",
};

pub(crate) const ALL: [Shape; 4] = [ROUTER, QUARKUS, EF_CORE, SNAKE_CASE];

impl Shape {
    pub(crate) fn is_debezium(self) -> bool {
        self.file == "debezium"
    }

    /// The script for `step`, in one transaction, as `psql -1` runs it.
    pub(crate) fn sql(self, step: &str) -> String {
        file(&format!("{}{step}", self.file))
    }

    /// A database that is ready for the switch: it has the old table, the functions and the routes.
    pub(crate) async fn prepared(self) -> Database {
        let db = Database::fresh().await;
        db.run(self.create).await;
        // These scripts are idempotent.
        for _ in 0..2 {
            db.run(&file("common")).await;
            db.run(&self.sql("")).await;
        }
        let keys = if self.is_debezium() { ["order", "customer"] } else { ["*", "other"] };
        let routes = format!(
            "INSERT INTO migrate_in.route (old_table, route_key, destination, message_group)
             VALUES ('{0}', '{1}', 'orders', {3}), ('{0}', '{2}', 'customers', NULL)",
            self.table,
            keys[0],
            keys[1],
            if self.is_debezium() { "NULL" } else { "'all'" }
        );
        db.run(&routes).await;
        db
    }

    /// A database in which the view has replaced the old table.
    pub(crate) async fn switched(self) -> Database {
        let db = self.prepared().await;
        db.run(&self.sql("-switch")).await;
        db
    }

    /// An INSERT of rows with the payloads `{"n":first}` to `{"n":last}`, all in one group.
    pub(crate) fn insert(self, first: i64, last: i64) -> String {
        let Self { table, id, message_type, payload, created_at, .. } = self;
        let aggregate = if self.is_debezium() { ", aggregatetype, aggregateid" } else { "" };
        let its_values = if self.is_debezium() { ", 'order', 'o-7'" } else { "" };
        format!(
            "INSERT INTO {table} ({id}, {message_type}, {payload}, {created_at}{aggregate})
             SELECT gen_random_uuid(), 'placed', format('{{\"n\":%s}}', n){}, now(){its_values}
             FROM generate_series({first}, {last}) AS n ORDER BY n",
            if self.create.contains("jsonb") { "::jsonb" } else { "" }
        )
    }

    /// Inserts `n` rows into the old table, one per transaction, as most producers do.
    pub(crate) async fn write_before(self, db: &Database, n: i64) {
        // Debezium's timestamp column is optional. Without it, only the rows' physical order is
        // known.
        let insert = |i| {
            let sql = self.insert(i, i);
            if self.create.contains("timestamp") {
                sql
            } else {
                sql.replace(", \"timestamp\"", "").replace(", now()", "")
            }
        };
        for i in 1..=n {
            db.run(&insert(i)).await;
        }
    }

    /// Imports the backlog in batches of `most`, with the manual's statement.
    pub(crate) async fn import(self, db: &Database, most: i64) {
        let import = self.import;
        db.run(&format!("DO $$ BEGIN WHILE {import}{most}) > 0 LOOP COMMIT; END LOOP; END $$"))
            .await;
    }
}

fn file(name: &str) -> String {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../sql/migrate-in");
    let sql = std::fs::read_to_string(format!("{folder}/{name}.sql")).unwrap();
    format!("BEGIN; {sql}; COMMIT")
}

/// Runs a statement that must fail, and returns its error.
pub(crate) async fn failure(client: &tokio_postgres::Client, sql: &str) -> DbError {
    let error = client.batch_execute(sql).await.expect_err(sql).as_db_error().unwrap().clone();
    client.batch_execute("ROLLBACK").await.unwrap();
    error
}

/// The numbers in the payloads of all messages, in the order in which they will be published.
pub(crate) async fn numbers(db: &Database) -> Vec<i64> {
    db.value("SELECT coalesce(array_agg((payload::jsonb ->> 'n')::bigint ORDER BY id), '{}') FROM outbox.message").await
}
