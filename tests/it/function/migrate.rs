//! The admin function's `migrate`.

use std::time::Duration;

use outbox_store::{IfMissing, Login, LoginStep, SCHEMA_VERSION, ensure_login};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Function, Queue, Secret, eventually, program};
use serde_json::{Value, json};
use tokio_postgres::NoTls;
use url::Url;

use super::{MINUTE, PASSWORD, relay, with_password};
use crate::database::pooler::PgBouncer;
use crate::schema::switch::{POLLERS_TABLE, views};
use crate::schema::upgrade::at_version;

mod admission;
mod deploy;
mod logins;
mod master;

/// An admin function on `url`, whose migration secret holds the login of `owner_url`.
async fn admin(url: &str, owner_url: &str, more: &[(&str, &str)]) -> (Function, Secret) {
    let secret = Secret::holding(&login_of(owner_url)).await;
    let mut command = program("admin");
    command
        .env("OUTBOX_DATABASE_URL", url)
        .env("OUTBOX_MIGRATION_SECRET_ARN", secret.arn())
        .env("OUTBOX_LOG_LEVEL", "trace")
        .env("AWS_ENDPOINT_URL", Queue::endpoint_url())
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .envs(more.iter().copied());
    (Function::start(command).await, secret)
}

fn login_of(url: &str) -> String {
    let url = Url::parse(url).unwrap();
    json!({ "username": url.username(), "password": url.password() }).to_string()
}

fn user_of(url: &str) -> String {
    Url::parse(url).unwrap().username().to_owned()
}

fn url_without_password(db: &Database, user: &str) -> String {
    let mut url = Url::parse(&db.url()).unwrap();
    url.set_username(user).unwrap();
    url.set_password(None).unwrap();
    url.into()
}

async fn migrate(admin: &Function) -> Result<Value, Value> {
    admin.invoke(&json!({ "command": "migrate" }), MINUTE).await
}

/// Migrates as a deploy does, with a deadline that is too short for retries.
async fn deploy(admin: &Function) -> Result<Value, Value> {
    admin.invoke(&json!({ "command": "migrate", "deploy": true }), Duration::from_secs(40)).await
}

#[track_caller]
fn assert_refused(answer: Result<Value, Value>, code: &str, named: &str) {
    let error = answer.unwrap_err();
    assert_eq!(error["errorType"], code, "{error}");
    assert!(error["errorMessage"].as_str().unwrap().contains(named), "{error}");
    assert!(!error.to_string().contains(PASSWORD), "{error}");
}

const IAM: [(&str, &str); 2] =
    [("OUTBOX_DATABASE_AUTH", "iam"), ("OUTBOX_DATABASE_SSLMODE", "disable")];

/// Creates a stand-in for RDS's role `rds_iam`. Like the outbox's roles, it outlives the test.
const RDS_IAM: &str = "DO $$ BEGIN CREATE ROLE rds_iam;
                       EXCEPTION WHEN duplicate_object OR unique_violation THEN NULL; END $$";

#[tokio::test]
async fn one_migrate_takes_an_empty_database_to_its_first_message() {
    // The owner is not a superuser, as on RDS.
    let db = Database::fresh().await;
    let (shop_url, owner_url) = (db.url_as("pg_monitor").await, db.url_as("pg_monitor").await);
    let (shop, owner) = (user_of(&shop_url), user_of(&owner_url));
    let name: String = db.value("SELECT current_database()::text").await;
    db.run(&format!(
        "{RDS_IAM}; DROP SCHEMA outbox CASCADE;
         ALTER ROLE {owner} CREATEROLE; GRANT CREATE ON DATABASE {name} TO {owner};
         GRANT outbox_relay, outbox_admin, outbox_producer, rds_iam TO {owner} WITH ADMIN OPTION"
    ))
    .await;
    let (relay_user, admin_user) = (format!("Relay-{name}"), format!("admin_{name}"));
    let names =
        [("OUTBOX_MIGRATION_RELAY_USER", &*relay_user), ("OUTBOX_MIGRATION_PRODUCERS", &*shop)];
    let url = url_without_password(&db, &admin_user);
    let (admin, _secret) = admin(&url, &owner_url, &[IAM, names].concat()).await;

    // No other command uses the owner's login.
    let status = admin.invoke(&json!({ "command": "status" }), MINUTE).await;
    assert_refused(status, "database_sign_in", "migrate");
    let check = json!({ "command": "migrate", "check": true, "operator": "ada" });
    let planned = admin.invoke(&check, MINUTE).await.unwrap();
    assert_eq!(planned["ready"], false);
    assert_eq!(planned["logins"].as_array().unwrap().len(), 6, "{planned}");

    let done = migrate(&admin).await.unwrap();
    // This server refuses tokens, like RDS with IAM authentication off. `logins.rs` has one that
    // takes them.
    assert_eq!(done["ready"], false, "{done}");
    assert_eq!(done["problems"].as_array().unwrap().len(), 1, "{done}");
    assert!(done["problems"][0].to_string().contains("Turn on IAM authentication"), "{done}");
    assert_eq!((&done["applied"], &done["logins"]), (&planned["pending"], &planned["logins"]));
    let admitted = json!([format!("\"{relay_user}\""), admin_user, shop]);
    assert_eq!(done["access"], json!({ "schema": "outbox", "admitted": admitted }));
    let nothing =
        json!({ "ready": true, "pending": [], "missing": [], "logins": [], "problems": [] });
    assert_eq!(admin.invoke(&check, MINUTE).await.unwrap(), nothing);
    assert_eq!(roles_of(&db, &relay_user).await, "outbox_relay rds_iam");
    assert_eq!(roles_of(&db, &admin_user).await, "outbox_admin rds_iam");

    let (producer, connection) = tokio_postgres::connect(&shop_url, NoTls).await.unwrap();
    tokio::spawn(connection);
    producer.batch_execute("SELECT outbox.enqueue('orders', 't', 'p')").await.unwrap();
    // Plain Postgres takes no IAM token.
    db.run(&format!("ALTER ROLE \"{relay_user}\" PASSWORD '{PASSWORD}'")).await;
    let url = with_password(&url_without_password(&db, &relay_user), PASSWORD);
    let endpoint = Endpoint::start();
    let report = relay(&url, &endpoint, &[]).await.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!(report["dispatched"], 1);
    let both = format!("\"{relay_user}\", {admin_user}");
    // It fails if another test's upgrade has admitted these two.
    _ = db.client.batch_execute(&format!("DROP OWNED BY {both}; DROP ROLE {both}")).await;

    db.run("BEGIN; ALTER ROLE rds_iam RENAME TO not_on_rds").await;
    let step = ensure_login(&db.client, "nonesuch", Login::Admin, IfMissing::CreateForIam, false)
        .await
        .unwrap();
    db.run("ROLLBACK").await;
    assert_eq!(step, LoginStep::Missing);
}

async fn roles_of(db: &Database, login: &str) -> String {
    db.value(&format!(
        "SELECT string_agg(roleid::regrole::text, ' ' ORDER BY roleid::regrole::text)
         FROM pg_auth_members WHERE member = '\"{login}\"'::regrole"
    ))
    .await
}

#[tokio::test]
async fn an_existing_login_never_gets_rds_iam_and_an_unknown_producer_is_not_created() {
    let db = Database::fresh().await;
    db.run(RDS_IAM).await;
    let user = user_of(&db.url_as("pg_monitor").await);
    let more = [IAM[0], IAM[1], ("OUTBOX_MIGRATION_PRODUCERS", "misspelt, public")];
    let (admin, _secret) = admin(&url_without_password(&db, &user), &db.url(), &more).await;
    let done = migrate(&admin).await.unwrap();
    assert_eq!(roles_of(&db, &user).await, "outbox_admin pg_monitor");
    assert_eq!(done["ready"], false);
    assert_eq!(done["problems"].as_array().unwrap().len(), 2, "{done}");
}

#[tokio::test]
async fn a_refused_migrate_says_what_to_change_and_shows_no_password() {
    let db = Database::empty().await;
    let url = db.url();
    let (unset, _secret) = admin(&url, &url, &[("OUTBOX_MIGRATION_SECRET_ARN", "")]).await;
    assert_refused(migrate(&unset).await, "usage", "MigrationSecretArn");

    let pooler = PgBouncer::start(&[&url]).await;
    let (indirect, _secret) = admin(&pooler.url(&url), &url, &[]).await;
    assert_refused(migrate(&indirect).await, "database_pooled", "MigrationDatabaseHost");

    let (admin, secret) = admin(&url, &with_password(&url, PASSWORD), &[]).await;
    assert_refused(migrate(&admin).await, "database_sign_in", secret.arn());
    secret.put(PASSWORD).await;
    assert_refused(migrate(&admin).await, "database_credentials", "JSON");
    secret.put(&login_of(&db.url_as("pg_monitor").await)).await;
    assert_refused(migrate(&admin).await, "42501", "CREATE on the database");

    secret.put(&login_of(&url)).await;
    for (field, value) in
        [("producers", json!("eve")), ("dry_run", json!(true)), ("check", json!("yes"))]
    {
        let answer = admin.invoke(&json!({ "command": "migrate", field: value }), MINUTE).await;
        assert_refused(answer, "usage", r#""check": true"#);
    }
    assert!(db.value::<bool>("SELECT to_regnamespace('outbox') IS NULL").await);
    assert!(!admin.process.output().contains(PASSWORD));
}

#[tokio::test]
async fn an_index_build_outlasts_a_frozen_function_and_the_next_migrate_uses_it() {
    let db = at_version(11).await;
    db.run(
        "INSERT INTO outbox.message (destination, message_type, payload)
         SELECT 'orders', 't', repeat('x', 1000) FROM generate_series(1, 5000)",
    )
    .await;
    let reader = db.connect().await;
    reader.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.unwrap();
    // A quarter of the margin is left for the reply, so migrate gets one second.
    let margin = [("OUTBOX_DEADLINE_MARGIN_MS", "20000")];
    let (first, _secret) = admin(&db.url(), &db.url(), &margin).await;
    let building = "SELECT to_regclass('outbox.message_identity_new')::oid";
    let index = eventually("the index build to start", async || {
        let answer = first.invoke(&json!({ "command": "migrate" }), Duration::from_secs(6)).await;
        assert_refused(answer, "out_of_time", "again");
        db.value::<Option<u32>>(building).await
    })
    .await;
    first.process.freeze();
    reader.batch_execute("COMMIT").await.unwrap();

    let (second, _secret) = admin(&db.url(), &db.url(), &[]).await;
    migrate(&second).await.unwrap();
    assert_eq!(db.value::<i32>("SELECT outbox.schema_version()").await, SCHEMA_VERSION);
    assert_eq!(db.value::<u32>("SELECT 'outbox.message_identity_idx'::regclass::oid").await, index);
}

#[tokio::test]
async fn a_view_that_is_more_open_than_its_old_table_stops_a_deploy() {
    for (db, code) in [(at_version(25).await, "migration"), (Database::fresh().await, "not_ready")]
    {
        views::switch_to_view(&db, views::RELEASE_0_12, "outbox_messages", POLLERS_TABLE).await;
        db.run("GRANT SELECT ON outbox_messages TO PUBLIC").await;
        let (admin, _secret) = admin(&db.url(), &db.url(), &[]).await;
        assert_refused(deploy(&admin).await, code, "DROP VIEW public.outbox_messages");
    }
}
