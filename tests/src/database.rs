//! A temporary database for each test, cloned from a template with the outbox installed.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::Duration;

use deadpool_postgres::{Manager, ManagerConfig, Pool, RecyclingMethod};
use outbox::NewMessage;
use outbox_producer::sql;
use outbox_store::{Schema, Store};
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Config, NoTls, Transaction};

use crate::eventually;
use crate::local;
use crate::teardown;

/// The password `secret`, hashed once. Postgres would hash it 4,096 times, and so would every
/// sign-in.
const CHEAP_SECRET: &str = "SCRAM-SHA-256$1:b3V0Ym94LXRlc3Rz$GyU3yug28Q9Qgdd3sEWeFpEQKu2lah+kIgZdyD+I2vo=:+uu9KkD4MdGiU4l4aqoD+0sq3gumN4+6ZAXo4Tmq6yk=";

/// Makes a producer's call in a transaction of its own, which commits if the call succeeds.
pub async fn committed<T>(
    client: &mut Client,
    call: impl AsyncFnOnce(&Transaction<'_>) -> Result<T, outbox_producer::Error>,
) -> Result<T, outbox_producer::Error> {
    let transaction = client.transaction().await?;
    let result = call(&transaction).await?;
    transaction.commit().await?;
    Ok(result)
}

/// Admits the group `test_logins` to every outbox of a database, and to later ones, as the manual
/// does for tenants. The group belongs to the server, so a login also reaches a test's other
/// databases.
const ADMIT_TEST_LOGINS: &str = "DO $$
    DECLARE
        outbox regnamespace;
    BEGIN
        BEGIN
            CREATE ROLE test_logins;
        EXCEPTION WHEN duplicate_object OR unique_violation THEN
            NULL;
        END;
        ALTER DEFAULT PRIVILEGES GRANT USAGE ON SCHEMAS TO test_logins;
        FOR outbox IN SELECT pronamespace FROM pg_proc WHERE proname = 'schema_version'
                      AND NOT has_schema_privilege('test_logins', pronamespace, 'USAGE') LOOP
            EXECUTE format('GRANT USAGE ON SCHEMA %s TO test_logins', outbox);
        END LOOP;
    END $$";

/// A fresh database with an empty outbox, dropped at the end.
pub struct Database {
    name: String,
    server: Config,
    /// The logins to drop at the end. Roles belong to the cluster, so they would outlive the
    /// database.
    logins: Mutex<Vec<String>>,
    /// Whether only its own logins may connect.
    is_closed: bool,
    /// A superuser's connection, for setup and assertions.
    pub client: Client,
}

impl Database {
    /// A database with the outbox in the schema `outbox`.
    pub async fn fresh() -> Self {
        let admin = connect(&server()).await;
        let template = template(&admin).await;
        Self::create(&admin, &format!("TEMPLATE {template}")).await
    }

    /// A database without an outbox.
    pub async fn empty() -> Self {
        Self::with("").await
    }

    /// A database without an outbox, to which only its own logins may connect. An upgrade in any
    /// other would admit the logins of the tests that run beside it, which then can't be dropped.
    pub async fn closed() -> Self {
        let mut db = Self::empty().await;
        db.run(&format!("REVOKE CONNECT ON DATABASE {} FROM PUBLIC", db.name)).await;
        db.is_closed = true;
        db
    }

    /// A database without an outbox, as `tests/lived_in.sql` sets it up. [`Self::url_of`] gives its
    /// logins.
    pub async fn lived_in() -> Self {
        let db = Self::empty().await;
        let logins = ["owner", "backup", "app", "relay", "operator"].map(|it| db.login_of(it));
        db.logins.lock().unwrap_or_else(PoisonError::into_inner).extend(logins);
        db.run(include_str!("../lived_in.sql")).await;
        db
    }

    /// A database made with these options of CREATE DATABASE.
    pub async fn with(options: &str) -> Self {
        Self::create(&connect(&server()).await, options).await
    }

    async fn create(admin: &Client, options: &str) -> Self {
        let name = format!("test_{}", uuid::Uuid::new_v4().simple());
        let strategy = copy_files(admin).await;
        let create = format!("CREATE DATABASE {name} {options} {strategy}");
        admin.batch_execute(&create).await.unwrap();
        let server = server();
        let client = connect(server.clone().dbname(&name)).await;
        Self { name, server, logins: Mutex::default(), is_closed: false, client }
    }

    /// Copies this database by using it as a template. A template must have no session, so `client`
    /// reconnects.
    pub async fn copy(&mut self) -> Self {
        self.client = connect(&self.server).await;
        let copy = Self::create(&self.client, &format!("TEMPLATE {}", self.name)).await;
        self.client = self.connect().await;
        copy
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its URL, for `DATABASE_URL`.
    pub fn url(&self) -> String {
        let mut url = url::Url::parse(&local::database_url()).unwrap();
        url.set_path(&self.name);
        url.into()
    }

    /// Returns the URL of a new [`Self::login_as`].
    pub async fn url_as(&self, role: &str) -> String {
        self.url_with(&self.login_as(role).await)
    }

    /// Creates a temporary login that is a member of `role`, and returns its name. If that is one
    /// of the outbox's roles, the database's outboxes admit the login.
    pub async fn login_as(&self, role: &str) -> String {
        if !role.contains("outbox_") {
            return self.stranger_as(role).await;
        }
        self.admit_test_logins().await;
        self.stranger_as(&format!("{role}, test_logins")).await
    }

    /// Creates a temporary login that is a member of `role`, but that no outbox admits. Returns its
    /// name.
    pub async fn stranger_as(&self, role: &str) -> String {
        let login = format!("login_{}", uuid::Uuid::new_v4().simple());
        let sql = format!("CREATE ROLE {login} LOGIN PASSWORD '{CHEAP_SECRET}' IN ROLE {role}");
        self.run(&sql).await;
        self.logins.lock().unwrap_or_else(PoisonError::into_inner).push(login.clone());
        if self.is_closed {
            self.run(&format!("GRANT CONNECT ON DATABASE {} TO {login}", self.name)).await;
        }
        login
    }

    /// Admits every [`Self::login_as`], also to an outbox that another login has installed or that
    /// was restored without its grants.
    pub async fn admit_test_logins(&self) {
        self.run(ADMIT_TEST_LOGINS).await;
    }

    /// The name of a login of [`Self::lived_in`]: `owner`, `backup`, `app`, `relay` or `operator`.
    pub fn login_of(&self, job: &str) -> String {
        format!("{}_{job}", self.name)
    }

    /// The URL for a login of [`Self::lived_in`].
    pub fn url_of(&self, job: &str) -> String {
        self.url_with(&self.login_of(job))
    }

    /// The URL for one of its logins.
    pub fn url_with(&self, login: &str) -> String {
        let mut url = url::Url::parse(&self.url()).unwrap();
        url.set_username(login).unwrap();
        url.set_password(Some("secret")).unwrap();
        url.into()
    }

    /// Connection parameters of a superuser.
    pub fn config(&self) -> Config {
        let mut config = self.server.clone();
        config.dbname(&self.name);
        config
    }

    /// Opens another superuser connection.
    pub async fn connect(&self) -> Client {
        connect(&self.config()).await
    }

    /// A store on a pool of two connections.
    pub fn store(&self) -> Store {
        self.store_in(Schema::default())
    }

    /// A store on a single connection.
    pub fn store_on_one_connection(&self) -> Store {
        Store::new(pool(self.config(), 1), Schema::default())
    }

    /// A store for an outbox in another schema.
    pub fn store_in(&self, schema: Schema) -> Store {
        Store::new(pool(self.config(), 2), schema)
    }

    /// A store that connects with `url`.
    pub fn store_as(&self, url: &str) -> Store {
        Store::new(pool(url.parse().unwrap(), 2), Schema::default())
    }

    /// A store whose login has the role `outbox_admin`, but can't write.
    pub async fn read_only_store(&self) -> Store {
        let url = self.url_as("outbox_admin").await;
        let login = url::Url::parse(&url).unwrap().username().to_owned();
        self.run(&format!("ALTER ROLE {login} SET default_transaction_read_only = on")).await;
        self.store_as(&url)
    }

    /// Enqueues each message in a separate transaction, and returns their ids.
    pub async fn enqueue(&self, messages: impl IntoIterator<Item = NewMessage>) -> Vec<i64> {
        let mut ids = Vec::new();
        for message in messages {
            let id = sql::enqueue(&self.client, sql::ENQUEUE, &message, &message.headers);
            ids.push(id.await.unwrap());
        }
        ids
    }

    /// Inserts messages directly, bypassing the checks of `outbox.enqueue`, and returns their ids.
    pub async fn insert_raw(&self, messages: impl IntoIterator<Item = NewMessage>) -> Vec<i64> {
        let mut ids = Vec::new();
        for message in messages {
            let headers = serde_json::to_string(&message.headers).unwrap();
            ids.push(self.insert_with_headers(&message, &headers).await);
        }
        ids
    }

    /// Inserts one message directly. `headers` is JSON text, so that its numbers keep all their
    /// digits.
    pub async fn insert_with_headers(&self, message: &NewMessage, headers: &str) -> i64 {
        let sql = "INSERT INTO outbox.message (destination, message_type, payload, message_group, headers,
                                               correlation_id, traceparent, content_type)
                   VALUES ($1, $2, $3, $4, $5::text::jsonb, $6, $7, coalesce($8, 'application/json'))
                   RETURNING id";
        let NewMessage { destination, message_type, payload, message_group, .. } = message;
        let NewMessage { correlation_id, traceparent, content_type, .. } = message;
        let values: [&(dyn ToSql + Sync); 8] = [
            destination,
            message_type,
            payload,
            message_group,
            &headers,
            correlation_id,
            traceparent,
            content_type,
        ];
        self.client.query_one(sql, &values).await.unwrap().get("id")
    }

    /// Enqueues `n` plain messages for `orders` and returns their ids.
    pub async fn pending(&self, n: i64) -> Vec<i64> {
        self.insert(n, "'orders'", "NULL").await
    }

    /// Enqueues `n` messages at once; destination and group are SQL expressions over `i`, from 1 to
    /// `n`.
    pub async fn insert(&self, n: i64, destination: &str, message_group: &str) -> Vec<i64> {
        let sql = format!(
            "INSERT INTO outbox.message (destination, message_type, payload, message_group)
             SELECT {destination}, 'order.placed.v1', '{{\"n\": ' || i || '}}', {message_group}
             FROM generate_series(1, {n}) AS i ORDER BY i RETURNING id"
        );
        let rows = self.client.query(&sql, &[]).await.unwrap();
        rows.iter().map(|row| row.get("id")).collect()
    }

    /// Quickly fills an empty outbox with `n` rows, with the insert trigger disabled. `values` are
    /// SQL expressions over `i` for `columns`, which must include the destination.
    pub async fn fill(&self, n: i64, columns: &str, values: &str) {
        self.run(&format!(
            "ALTER TABLE outbox.message DISABLE TRIGGER message_inserted, DISABLE TRIGGER message_committed;
             INSERT INTO outbox.message (message_id, message_type, payload, {columns})
             SELECT lpad(to_hex(i), 32, '0')::uuid, 'order.placed.v1', '{{}}', {values} FROM generate_series(1, {n}) AS i;
             ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_inserted, ENABLE ALWAYS TRIGGER message_committed"
        ))
        .await;
    }

    /// Sets payloads to an SQL expression where a condition holds.
    pub async fn set_payloads(&self, payload: &str, condition: &str) {
        self.run(&format!("UPDATE outbox.message SET payload = {payload} WHERE {condition}")).await;
    }

    /// The status of a message in the view `message_status`.
    pub async fn status(&self, id: i64) -> String {
        self.value(&format!("SELECT status FROM outbox.message_status WHERE id = {id}")).await
    }

    /// How many messages have each status.
    pub async fn statuses(&self) -> BTreeMap<String, i64> {
        let sql = "SELECT status, count(*) FROM outbox.message_status GROUP BY status";
        let rows = self.client.query(sql, &[]).await.unwrap();
        rows.iter().map(|row| (row.get(0), row.get(1))).collect()
    }

    /// How many messages have that status.
    pub async fn count(&self, status: &str) -> i64 {
        self.statuses().await.remove(status).unwrap_or(0)
    }

    /// The only value of the only row of a query.
    pub async fn value<T>(&self, sql: &str) -> T
    where
        T: for<'a> tokio_postgres::types::FromSql<'a>,
    {
        self.client.query_one(sql, &[]).await.unwrap().get(0)
    }

    /// Runs SQL, and panics if it fails.
    pub async fn run(&self, sql: &str) {
        self.client.batch_execute(sql).await.unwrap();
    }

    /// Waits until all other sessions have ended. By then, the last statements of a killed relay
    /// have finished.
    pub async fn sessions_end(&self) {
        let others = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()
                      AND backend_type = 'client backend' AND pid <> pg_backend_pid()";
        let ended = async || (self.value::<i64>(others).await == 0).then_some(());
        eventually("the other sessions to end", ended).await;
    }

    /// Expires every lease.
    pub async fn expire_leases(&self) {
        let sql = "UPDATE outbox.message SET locked_until = now() - interval '1 second'
                   WHERE locked_until IS NOT NULL AND dispatched_at IS NULL";
        self.run(sql).await;
    }

    /// Makes updates of messages fail with the SQLSTATE `state` if they meet `condition`, an SQL
    /// expression over `NEW`.
    pub async fn refuse(&self, condition: &str, state: &str) {
        self.run(&format!(
            "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS
                 $$ BEGIN RAISE 'refused' USING ERRCODE = '{state}'; END $$;
             CREATE TRIGGER refuse BEFORE UPDATE ON outbox.message
                 FOR EACH ROW WHEN ({condition}) EXECUTE FUNCTION refuse()"
        ))
        .await;
    }

    /// Undoes [`Self::refuse`].
    pub async fn refuse_nothing(&self) {
        self.run("DROP FUNCTION refuse CASCADE").await;
    }

    /// Blocks updates of messages that meet `condition`, an SQL expression over `NEW`, until
    /// [`Self::let_writes_go`].
    ///
    /// No `lock_timeout` ends that wait, so a statement of the relay gets no answer for fifteen
    /// seconds.
    pub async fn hold_updates(&self, condition: &str) {
        self.hold_writes("UPDATE", condition).await;
    }

    /// Blocks inserts of messages until [`Self::let_writes_go`]. No `lock_timeout` ends that wait.
    pub async fn hold_inserts(&self) {
        self.hold_writes("INSERT", "true").await;
    }

    async fn hold_writes(&self, kind: &str, condition: &str) {
        self.run(&format!(
            "CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0 AS
                 $$ BEGIN PERFORM pg_advisory_xact_lock_shared(8); RETURN NEW; END $$;
             CREATE TRIGGER hold BEFORE {kind} ON outbox.message
                 FOR EACH ROW WHEN ({condition}) EXECUTE FUNCTION hold();
             SELECT pg_advisory_lock(8)"
        ))
        .await;
    }

    /// Unblocks the waiting writes and all later ones.
    pub async fn let_writes_go(&self) {
        self.run("SELECT pg_advisory_unlock(8)").await;
    }

    /// Waits until exactly `n` sessions wait for a lock.
    pub async fn lock_waits(&self, n: i64) {
        let waiting = "SELECT count(*) FROM pg_stat_activity
                       WHERE datname = current_database() AND wait_event_type = 'Lock'";
        let check = async || (self.value::<i64>(waiting).await == n).then_some(());
        eventually(&format!("{n} sessions that wait for a lock"), check).await;
    }

    /// Simulates passing time by moving back the timestamps of pending messages and circuit
    /// breakers.
    pub async fn time_passes(&self, seconds: u32) {
        self.run(&format!(
            "UPDATE outbox.message
             SET created_at = created_at - passed, available_at = available_at - passed,
                 first_failed_at = first_failed_at - passed, first_due_at = first_due_at - passed,
                 locked_until = locked_until - passed
             FROM make_interval(secs => {seconds}) AS passed
             WHERE dispatched_at IS NULL AND dead_at IS NULL;
             UPDATE outbox.destination
             SET breaker_opened_at = breaker_opened_at - passed, probe_at = probe_at - passed
             FROM make_interval(secs => {seconds}) AS passed"
        ))
        .await;
    }

    /// Locks a message's row in another session, until the returned transaction ends.
    pub async fn hold(other: &mut Client, id: i64) -> Transaction<'_> {
        let holding = other.transaction().await.unwrap();
        holding.query("SELECT FROM outbox.message WHERE id = $1 FOR UPDATE", &[&id]).await.unwrap();
        holding
    }

    /// Makes every waiting message due, as if its time had come.
    pub async fn everything_is_due(&self) {
        self.run("UPDATE outbox.message SET available_at = now() WHERE available_at > now()").await;
    }
}

impl Drop for Database {
    /// Drops the database, and then its logins.
    fn drop(&mut self) {
        let (server, name) = (self.server.clone(), self.name.clone());
        let logins =
            std::mem::take(&mut *self.logins.lock().unwrap_or_else(PoisonError::into_inner));
        teardown::wait_for(async move {
            let client = connect(&server).await;
            end_sessions(&client, &name).await;
            let _ = client.batch_execute(&format!("DROP DATABASE {name} WITH (FORCE)")).await;
            for login in logins {
                let _ = client.batch_execute(&format!("DROP ROLE IF EXISTS {login}")).await;
            }
        });
    }
}

/// DROP DATABASE would end them too, but then sleep for 100 ms. It gets those that are left.
async fn end_sessions(admin: &Client, database: &str) {
    let end = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = $1";
    for _ in 0..20 {
        if admin.query(end, &[&database]).await.unwrap_or_default().is_empty() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(3)).await;
    }
}

fn server() -> Config {
    local::database_url().parse().unwrap()
}

/// The option that makes CREATE DATABASE copy files. Since Postgres 15 it copies through the WAL by
/// default, which takes more CPU time.
async fn copy_files(admin: &Client) -> &'static str {
    let has_option = "SELECT current_setting('server_version_num')::integer >= 150000";
    let has_option: bool = admin.query_one(has_option, &[]).await.unwrap().get(0);
    if has_option { "STRATEGY FILE_COPY" } else { "" }
}

/// The template's name. It contains a hash of the SQL, so that a changed schema gets a new
/// template.
static TEMPLATE: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = DefaultHasher::new();
    for migration in outbox_store::migrations(&Schema::default()) {
        migration.sql.hash(&mut hasher);
    }
    outbox_store::install_sql(&Schema::default()).hash(&mut hasher);
    ADMIT_TEST_LOGINS.hash(&mut hasher);
    format!("template_{:016x}", hasher.finish())
});

/// Creates the template if it doesn't exist, and returns its name.
async fn template(admin: &Client) -> &'static str {
    let name = TEMPLATE.as_str();
    // Each test is a separate process. One creates the template while the others wait here.
    admin.batch_execute("SELECT pg_advisory_lock(7)").await.unwrap();
    let exists = "SELECT EXISTS (SELECT FROM pg_database WHERE datname = $1 AND datistemplate)";
    if !admin.query_one(exists, &[&name]).await.unwrap().get::<_, bool>(0) {
        admin.batch_execute(&format!("DROP DATABASE IF EXISTS {name}")).await.unwrap();
        admin.batch_execute(&format!("CREATE DATABASE {name}")).await.unwrap();
        let mut inside = connect(server().dbname(name)).await;
        outbox_store::migrate(&mut inside, &Schema::default()).await.unwrap();
        inside.batch_execute(ADMIT_TEST_LOGINS).await.unwrap();
        drop(inside);
        // This comes last, so that a half-built database is never used as the template.
        admin.batch_execute(&format!("ALTER DATABASE {name} IS_TEMPLATE true")).await.unwrap();
    }
    admin.batch_execute("SELECT pg_advisory_unlock(7)").await.unwrap();
    name
}

fn pool(config: Config, n_connections: usize) -> Pool {
    // Like the functions' pool, this doesn't ping a connection on each checkout.
    let recycling_method = RecyclingMethod::Fast;
    let manager = Manager::from_config(config, NoTls, ManagerConfig { recycling_method });
    Pool::builder(manager).max_size(n_connections).build().unwrap()
}

async fn connect(config: &Config) -> Client {
    let (client, connection) = config.connect(NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}
