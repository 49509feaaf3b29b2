//! Locked-down databases: owners with few privileges, functions revoked from PUBLIC, row security
//! and replica sessions.

use outbox_store::{SCHEMA_VERSION, Schema, install_sql, roles_sql, upgrade_sql};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Ended, Process};
use url::Url;

use crate::cli::outbox;
use crate::database::roles::{connect_as, refused};
use crate::function::set_up;
use crate::schema::repair::doctor;
use crate::schema::upgrade::{ALL_TOOLS, run_psql};

const ENQUEUE: &str = "SELECT outbox.enqueue('orders', 't', repeat('p', 2000), 'g')";

/// An empty database, and the URL and name of a login that may create schemas there, but no roles.
async fn with_owner() -> (Database, String, String) {
    let db = Database::empty().await;
    db.run(roles_sql()).await;
    let (url, name) = login(&db).await;
    let database: String = db.value("SELECT current_database()::text").await;
    db.run(&format!("GRANT CREATE ON DATABASE {database} TO {name}")).await;
    (db, url, name)
}

async fn login(db: &Database) -> (String, String) {
    let url = db.url_as("pg_read_all_stats").await;
    let name = Url::parse(&url).unwrap().username().to_owned();
    (url, name)
}

async fn run(url: &str, args: &[&str], endpoint: &Endpoint) -> Ended {
    let mut command = set_up("outbox", url, endpoint);
    command.args(args).env("OUTBOX_RETENTION_HOURS", "0");
    Process::start(command).ended().await
}

/// Each role does its work, and `doctor` finds no problem.
async fn assert_works(db: &Database) {
    let endpoint = Endpoint::start();
    connect_as(db, "outbox_producer").await.batch_execute(ENQUEUE).await.unwrap();
    let (relay, admin) = (db.url_as("outbox_relay").await, db.url_as("outbox_admin").await);
    for (url, args) in [
        (&relay, &["relay", "--until-drained"][..]),
        (&admin, &["purge"]),
        (&admin, &["status"]),
        (&admin, &["doctor"]),
    ] {
        let ended = run(url, args, &endpoint).await;
        assert_eq!(ended.code, Some(0), "{args:?}: {}", ended.output);
    }
    assert_eq!(endpoint.bodies(), ["p".repeat(2_000)]);
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.message").await, 0);
}

#[tokio::test]
async fn functions_revoked_from_public_stay_revoked_and_everything_works() {
    let schema = Schema::default();
    for sql in [install_sql(&schema), upgrade_sql(&schema, 0, SCHEMA_VERSION)] {
        let (db, owner, _) = with_owner().await;
        let closed = "ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;";
        run_psql(&owner, &format!("{closed} {sql}"), &[]).await.unwrap();
        assert_eq!(outbox(&owner, &["migrate"]).await.stdout, "up to date\n");
        let open = "SELECT count(*) FROM pg_proc WHERE pronamespace = 'outbox'::regnamespace
                    AND has_function_privilege('public', oid, 'EXECUTE')";
        assert_eq!(db.value::<i64>(open).await, 0);
        assert_works(&db).await;
    }
}

#[tokio::test]
async fn an_owner_without_create_on_the_database_installs_into_a_schema_made_for_it() {
    let db = Database::empty().await;
    let (owner, name) = login(&db).await;
    db.run(&format!("{} CREATE SCHEMA outbox AUTHORIZATION {name}", roles_sql())).await;
    assert_eq!(outbox(&owner, &["migrate"]).await.code, Some(0));
    assert_works(&db).await;
}

/// The roles already exist on this server, so the test renames one in the script.
#[tokio::test]
async fn an_install_without_createrole_suggests_the_roles_script_and_creates_nothing() {
    let (db, owner, _) = with_owner().await;
    let sql = install_sql(&Schema::default()).replace("outbox_consumer", "outbox_never_created");
    let error = run_psql(&owner, &sql, &[]).await.unwrap_err();
    assert!(error.contains("--print-sql --roles"), "{error}");
    assert!(db.value::<bool>("SELECT to_regnamespace('outbox') IS NULL").await);
}

#[tokio::test]
async fn an_upgrade_by_a_superuser_gives_all_objects_to_the_owner() {
    for tool in ALL_TOOLS {
        let (db, owner, _) = with_owner().await;
        run_psql(&owner, &upgrade_sql(&Schema::default(), 0, 8), &[]).await.unwrap();
        tool.upgrade(&db).await.unwrap();
        assert_eq!(
            outbox(&owner, &["migrate", "--check"]).await.output,
            "up to date\n",
            "{tool:?}"
        );
    }
}

#[tokio::test]
async fn migrate_transfers_the_other_objects_to_the_new_owner_of_the_tables() {
    let (db, owner, _) = with_owner().await;
    assert_eq!(outbox(&owner, &["migrate"]).await.code, Some(0));
    let (new_owner, name) = login(&db).await;
    for table in ["message", "destination", "inbox", "audit", "run", "wake"] {
        db.run(&format!("ALTER TABLE outbox.{table} OWNER TO {name}")).await;
    }
    let (code, output) = doctor(&db.url_as("outbox_admin").await).await;
    assert!(
        code == Some(1) && output.contains(&format!("the message table to {name}")),
        "{output}"
    );
    let ended = outbox(&owner, &["migrate"]).await;
    assert!(ended.code == Some(1) && ended.stdout.contains("cannot repair"), "{}", ended.output);

    assert_eq!(outbox(&db.url(), &["migrate"]).await.code, Some(0));
    assert_eq!(outbox(&new_owner, &["migrate", "--check"]).await.output, "up to date\n");
    assert_works(&db).await;
}

#[tokio::test]
async fn a_replica_session_can_enqueue_and_its_rows_are_still_validated() {
    let db = Database::fresh().await;
    db.run(&format!("SET session_replication_role = replica; {ENQUEUE}")).await;
    db.pending(1).await;
    let ids = "SELECT count(DISTINCT message_id) FROM outbox.message WHERE message_id_generated";
    assert_eq!(db.value::<i64>(ids).await, 2);
    let error =
        db.client.batch_execute("UPDATE outbox.message SET attempts = -1").await.unwrap_err();
    assert_eq!(error.as_db_error().unwrap().constraint(), Some("message_attempts_range"));
}

#[tokio::test]
async fn switching_roles_before_the_commit_does_not_change_whether_an_audit_row_is_required() {
    let db = Database::fresh().await;
    db.pending(1).await;
    let (client, admin) = (connect_as(&db, "pg_monitor").await, db.login_as("outbox_admin").await);
    let name: String = client.query_one("SELECT current_user::text", &[]).await.unwrap().get(0);
    db.run(&format!("ALTER ROLE {name} NOINHERIT; GRANT {admin} TO {name}")).await;
    let change = "UPDATE outbox.message SET available_at = now()";
    let audit = "INSERT INTO outbox.audit (actor, action, n_messages, reason) VALUES ('ada', 'postpone', 1, 'r')";
    refused(&client, &format!("BEGIN; SET ROLE {admin}; {change}; RESET ROLE; COMMIT")).await;
    let audited = format!("BEGIN; SET ROLE {admin}; {change}; {audit}; RESET ROLE; COMMIT");
    client.batch_execute(&audited).await.unwrap();
    // The owner needs no audit row, even if it becomes an operator before the commit.
    db.run(&format!("BEGIN; {change}; SET LOCAL ROLE {admin}; COMMIT")).await;
}

#[tokio::test]
async fn hiding_messages_with_row_security_makes_the_relay_and_status_and_doctor_fail() {
    let to_both = "ON outbox.message TO outbox_relay, outbox_admin";
    for policies in [
        String::new(),
        "CREATE POLICY tenants ON outbox.message USING (headers ->> 'tenant' = 'acme')".to_owned(),
        "CREATE POLICY readers ON outbox.message FOR SELECT USING (true)".to_owned(),
        format!(
            "CREATE POLICY workers {to_both} USING (true);
             CREATE POLICY but ON outbox.message AS RESTRICTIVE USING (id < 0)"
        ),
    ] {
        let (db, endpoint) = (Database::fresh().await, Endpoint::start());
        let (relay, admin) = (db.url_as("outbox_relay").await, db.url_as("outbox_admin").await);
        db.run(&format!("ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY; {policies}")).await;
        for (url, args) in [
            (&relay, &["relay", "--until-drained"][..]),
            (&admin, &["status"]),
            (&admin, &["doctor"]),
        ] {
            let ended = run(url, args, &endpoint).await;
            assert!(ended.stdout.contains("row security hides"), "{policies}: {}", ended.output);
            assert_eq!(ended.code, Some(1), "{}", ended.output);
        }
        let status = run(&admin, &["status", "--output", "json"], &endpoint).await.stdout;
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        assert_eq!(status["problems"][0]["code"], "rows_hidden");
        db.run(status["problems"][0]["next"].as_str().unwrap()).await;
        assert_eq!(doctor(&admin).await.0, Some(0), "{policies}");
    }
}

#[tokio::test]
async fn a_missing_row_security_policy_is_reported_for_relays_and_producers_too() {
    let db = Database::fresh().await;
    let (both, producer) =
        (db.url_as("outbox_relay, outbox_admin").await, db.url_as("outbox_producer").await);
    db.url_as("outbox_relay").await;
    db.run(
        "ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY;
         CREATE POLICY operators ON outbox.message TO outbox_admin USING (true)",
    )
    .await;
    for (url, verb, expected) in
        [(&both, "status", "from outbox_relay"), (&producer, "doctor", "problem  policies")]
    {
        let ended = outbox(url, &[verb]).await;
        assert!(ended.code == Some(1) && ended.stdout.contains(expected), "{}", ended.output);
    }
}

#[tokio::test]
async fn row_security_with_a_permissive_policy_works_unless_it_is_forced_on_the_owner() {
    let (db, owner, _) = with_owner().await;
    assert_eq!(outbox(&owner, &["migrate"]).await.code, Some(0));
    db.run(
        "ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY;
         CREATE POLICY shop ON outbox.message TO outbox_producer USING (destination = 'orders');
         CREATE POLICY workers ON outbox.message TO outbox_relay, outbox_admin USING (true)",
    )
    .await;
    assert_works(&db).await;
    db.run("ALTER TABLE outbox.message FORCE ROW LEVEL SECURITY").await;
    let (code, output) = doctor(&db.url_as("outbox_admin").await).await;
    assert!(code == Some(1) && output.contains("NO FORCE ROW LEVEL SECURITY"), "{output}");
}
