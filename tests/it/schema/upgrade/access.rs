//! Logins with random privileges can do after an upgrade what they could before, and gain access to
//! no payload.
//!
//! `ACCESS_SEED` selects other privileges. The upgrade runs with psql, because the repairs of
//! `outbox migrate` would hide a mistake.

use std::collections::BTreeSet;
use std::process::Stdio;

use fastrand::Rng;
use outbox_store::{Schema, upgrade_sql};
use outbox_tests::Database;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};
use url::Url;

use super::{Tool, client_program, psql};

const N_LOGINS: usize = 10;
const PAYLOADS: [&str; 3] = ["payload of ada", "payload of bob", "payload of a dead message"];
const DUMPS: [&str; 3] = ["--format=plain", "--schema-only", "--exclude-table=outbox.message"];

/// A statement that a version doesn't support yet fails before the upgrade, and is then ignored.
const STATEMENTS: &str = include_str!("access/statements.sql");

#[tokio::test]
async fn the_logins_of_version_8_keep_their_access() {
    keeps_access(8).await;
}

#[tokio::test]
async fn the_logins_of_version_15_keep_their_access() {
    keeps_access(15).await;
}

#[tokio::test]
async fn the_logins_of_version_19_keep_their_access() {
    keeps_access(19).await;
}

#[tokio::test]
async fn the_logins_of_version_20_keep_their_access() {
    keeps_access(20).await;
}

#[tokio::test]
async fn the_logins_of_version_21_keep_their_access() {
    keeps_access(21).await;
}

#[tokio::test]
async fn the_logins_of_version_22_keep_their_access() {
    keeps_access(22).await;
}

#[tokio::test]
async fn the_logins_of_version_23_keep_their_access() {
    keeps_access(23).await;
}

#[tokio::test]
async fn the_logins_of_version_24_keep_their_access() {
    keeps_access(24).await;
}

#[tokio::test]
async fn the_logins_of_version_25_keep_their_access() {
    keeps_access(25).await;
}

async fn keeps_access(version: i32) {
    let seed = std::env::var("ACCESS_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = Rng::with_seed(seed * 100 + u64::try_from(version).unwrap());
    let db = outbox_with_messages(version, &mut random).await;
    let relations = relations(&db).await;

    let mut logins = Vec::new();
    for _ in 0..N_LOGINS {
        logins.push(Login::new(&db).await);
    }
    // Whatever the seed, one login can do everything, so that each statement and dump is tried.
    logins[0]
        .grant(&db, &format!("{READS_ALL}; {WRITES_ALL}; {CALLS_ALL}; ALTER ROLE {{}} BYPASSRLS"))
        .await;
    for login in &mut logins[1..] {
        for _ in 0..random.usize(1..=4) {
            login.grant(&db, &random_grant(&mut random, &relations)).await;
        }
    }
    // From version 15, the upgrade stops if a login would gain access to payloads, until the owner
    // grants or revokes it.
    let named = psql(&db, "upgrade/check.sql", &[]).await.output;
    for login in logins.iter_mut().filter(|login| named.contains(&login.name)) {
        login.grant(&db, "GRANT SELECT ON outbox.payload TO {}").await;
    }

    let writes = STATEMENTS.lines().filter(|line| !line.is_empty() && !line.starts_with("--"));
    let statements: Vec<_> = writes.map(str::to_owned).chain(reads(&relations)).collect();
    let mut before = Vec::new();
    for login in &logins {
        let dumps = if login.locks_without_reading().await { &[] } else { &DUMPS[..] };
        before.push(login.access(&statements, dumps).await);
    }
    assert_eq!((before[0].dumps.len(), before[0].payloads.len()), (DUMPS.len(), PAYLOADS.len()));

    Tool::Psql.upgrade(&db).await.unwrap();

    let new_reads: Vec<_> = reads(&self::relations(&db).await).collect();
    let mut faults = Vec::new();
    for (login, before) in logins.iter().zip(before) {
        let after = login.access(&before.statements, &before.dumps).await;
        let gained = &login.access(&new_reads, &[]).await.payloads - &before.payloads;
        let lost = &before.payloads - &after.payloads;
        if !(after.failures.is_empty() && gained.is_empty() && lost.is_empty()) {
            let (rights, failures) = (&login.rights, after.failures);
            faults.push(format!(
                "{rights:#?}\nfails {failures:#?}\ngains {gained:?}\nloses {lost:?}"
            ));
        }
    }
    assert!(faults.is_empty(), "ACCESS_SEED={seed}\n{}", faults.join("\n\n"));
}

async fn outbox_with_messages(version: i32, random: &mut Rng) -> Database {
    let db = Database::closed().await;
    if random.bool() {
        db.run("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC").await;
    }
    db.run(&upgrade_sql(&Schema::default(), 0, version)).await;
    let [ada, bob, dead] = PAYLOADS;
    db.run(&format!(
        "SELECT outbox.enqueue('ada', 't', '{ada}'), outbox.enqueue('bob', 't', '{bob}'), outbox.enqueue('ada', 't', '{dead}');
         UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id = 3"
    ))
    .await;
    if random.u8(..3) == 0 {
        db.run(
            "ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY;
             CREATE POLICY workers ON outbox.message TO outbox_relay, outbox_admin USING (true);
             CREATE POLICY others ON outbox.message USING (destination = 'ada')",
        )
        .await;
    }
    db
}

struct Relation {
    name: String,
    columns: Vec<String>,
}

async fn relations(db: &Database) -> Vec<Relation> {
    let sql = "SELECT table_name::text, array_agg(column_name::text ORDER BY ordinal_position)
               FROM information_schema.columns WHERE table_schema = 'outbox' GROUP BY 1 ORDER BY 1";
    let rows = db.client.query(sql, &[]).await.unwrap();
    rows.iter().map(|row| Relation { name: row.get(0), columns: row.get(1) }).collect()
}

fn reads(relations: &[Relation]) -> impl Iterator<Item = String> {
    relations.iter().flat_map(|Relation { name, columns }| {
        let payload = columns.iter().map(String::as_str).find(|column| *column == "payload");
        let lists = ["*", "count(*)"].into_iter().chain(payload);
        lists.map(move |list| format!("SELECT {list} FROM outbox.{name}"))
    })
}

// In these statements, {} stands for the login.
const READS_ALL: &str = "GRANT SELECT ON ALL TABLES IN SCHEMA outbox TO {}; GRANT SELECT ON ALL SEQUENCES IN SCHEMA outbox TO {}";
const READS_NEW: &str = "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO {}; ALTER DEFAULT PRIVILEGES GRANT SELECT ON SEQUENCES TO {}";
const WRITES_ALL: &str = "GRANT INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA outbox TO {}";
const CALLS_ALL: &str = "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA outbox TO {}";

fn random_grant(random: &mut Rng, relations: &[Relation]) -> String {
    let messages = relations.iter().find(|relation| relation.name == "message").unwrap();
    let Relation { name, columns } =
        if random.bool() { messages } else { random.choice(relations).unwrap() };
    let privilege =
        random.choice(["SELECT", "SELECT", "INSERT", "UPDATE", "SELECT, DELETE", "ALL"]).unwrap();
    let role = random.choice(["producer", "relay", "admin"]).unwrap();
    let on_columns = |columns: Vec<&str>| {
        format!("GRANT SELECT ({}) ON outbox.{name} TO {{}}", columns.join(", "))
    };
    let columns = columns.iter().map(String::as_str);
    match random.u8(..14) {
        0 => READS_ALL.to_owned(),
        1 => READS_NEW.to_owned(),
        2 => format!("{READS_ALL}; {READS_NEW}"),
        3 => format!("{READS_ALL}; REVOKE SELECT ON outbox.message FROM {{}}"),
        4 => WRITES_ALL.to_owned(),
        5 => CALLS_ALL.to_owned(),
        6 => "ALTER ROLE {} BYPASSRLS".to_owned(),
        7 => on_columns(columns.collect()),
        8 => on_columns(columns.filter(|column| *column != "payload").collect()),
        9 | 10 => format!("GRANT outbox_{role} TO {{}}"),
        _ => format!("GRANT {privilege} ON outbox.{name} TO {{}}"),
    }
}

struct Login {
    name: String,
    url: String,
    client: Client,
    rights: Vec<String>,
}

/// The statements and dumps that worked, the errors of the others, and the payloads that the
/// statements returned.
#[derive(Default)]
struct Access {
    statements: Vec<String>,
    dumps: Vec<&'static str>,
    failures: Vec<String>,
    payloads: BTreeSet<&'static str>,
}

impl Login {
    async fn new(db: &Database) -> Self {
        let url = db.url_as("pg_read_all_stats").await;
        let name = Url::parse(&url).unwrap().username().to_owned();
        db.run(&format!("GRANT USAGE ON SCHEMA outbox TO {name}")).await;
        let (client, connection) = tokio_postgres::connect(&url, NoTls).await.unwrap();
        tokio::spawn(connection);
        Self { name, url, client, rights: Vec::new() }
    }

    async fn grant(&mut self, db: &Database, right: &str) {
        db.run(&right.replace("{}", &self.name)).await;
        self.rights.push(right.to_owned());
    }

    /// From Postgres 16 on, the right to write a table suffices for the lock of `pg_dump`. That is no
    /// read access, so an upgrade doesn't extend it to new tables.
    async fn locks_without_reading(&self) -> bool {
        let sql = "SELECT current_setting('server_version_num')::integer >= 160000 AND EXISTS (
                       SELECT FROM pg_class WHERE relnamespace = 'outbox'::regnamespace AND relkind = 'r'
                       AND has_table_privilege(oid, 'INSERT, UPDATE, DELETE') AND NOT has_table_privilege(oid, 'SELECT'))";
        self.client.query_one(sql, &[]).await.unwrap().get(0)
    }

    async fn access(&self, statements: &[String], dumps: &[&'static str]) -> Access {
        let mut access = Access::default();
        for statement in statements {
            match self.try_out(statement).await {
                Ok(rows) => {
                    access.statements.push(statement.clone());
                    access.payloads.extend(PAYLOADS.into_iter().filter(|it| rows.contains(it)));
                }
                Err(error) => access.failures.push(format!("{statement}: {error}")),
            }
        }
        for option in dumps {
            let mut dump = client_program("pg_dump");
            let ended = dump.args([option, self.url.as_str()]).stdout(Stdio::null()).output();
            let ended = ended.await.unwrap();
            if ended.status.success() {
                access.dumps.push(option);
            } else {
                let error = String::from_utf8_lossy(&ended.stderr);
                access.failures.push(format!("pg_dump {option}: {error}"));
            }
        }
        access
    }

    /// Returns the text of the statement's rows, and rolls it back.
    async fn try_out(&self, statement: &str) -> Result<String, String> {
        let sql = format!("BEGIN; {statement}; SET CONSTRAINTS ALL IMMEDIATE");
        let answers = self.client.simple_query(&sql).await;
        self.client.batch_execute("ROLLBACK").await.unwrap();
        let mut text = String::new();
        for answer in answers.map_err(|error| error.as_db_error().unwrap().to_string())? {
            if let SimpleQueryMessage::Row(row) = answer {
                text.extend((0..row.len()).filter_map(|column| row.get(column)));
            }
        }
        Ok(text)
    }
}
