//! Migration by a master user without superuser privileges, as on RDS, in databases that it doesn't
//! own or that are closed to PUBLIC.

use outbox_tests::{Function, Secret};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_postgres::NoTls;

use super::logins::Rds;
use super::{admin, assert_refused, deploy};
use crate::cli::outbox;
use crate::function::{MINUTE, PASSWORD, with_password};

const MEMBERS: &str =
    r#"SELECT count(*)::text FROM pg_auth_members WHERE roleid = '"The shop"'::regrole"#;

/// The master creates the application's login, as on RDS.
async fn with_master() -> Rds {
    let rds = Rds::start().await;
    let logins = format!(
        "CREATE ROLE master LOGIN CREATEROLE PASSWORD '{PASSWORD}';
         SET ROLE master; CREATE ROLE \"The shop\" LOGIN PASSWORD '{PASSWORD}'; RESET ROLE"
    );
    rds.client.batch_execute(&logins).await.unwrap();
    rds
}

/// An admin function that migrates as the master, and creates the logins `relay` and `operator`.
async fn function(url: &str) -> (Function, [Secret; 3]) {
    let login = |user| json!({ "username": user, "password": "cAnArY'\\ ü" }).to_string();
    let of_relay = Secret::holding(&login("relay")).await;
    let of_admin = Secret::holding(&login("operator")).await;
    let settings = [
        ("OUTBOX_DATABASE_AUTH", "secret"),
        ("OUTBOX_DATABASE_SSLMODE", "disable"),
        ("OUTBOX_DATABASE_SECRET_ARN", of_admin.arn()),
        ("OUTBOX_MIGRATION_RELAY_SECRET_ARN", of_relay.arn()),
        ("OUTBOX_MIGRATION_PRODUCERS", "The shop"),
    ];
    let (function, of_master) = admin(url, &with_password(url, PASSWORD), &settings).await;
    (function, [of_master, of_relay, of_admin])
}

async fn run_in_shop(rds: &Rds, sql: &str) {
    let (client, connection) =
        tokio_postgres::connect(rds.owner_url.as_str(), NoTls).await.unwrap();
    tokio::spawn(connection);
    client.batch_execute(sql).await.unwrap();
}

/// Deploys until it succeeds, and runs the SQL that each error suggests. Returns the errors.
async fn follow_advice(rds: &Rds, function: &Function) -> Vec<String> {
    let mut errors = Vec::new();
    while let Err(error) = deploy(function).await {
        let message = error["errorMessage"].as_str().unwrap().to_owned();
        assert!(!errors.contains(&message), "the advice has not helped: {message}");
        run_in_shop(rds, message.rsplit_once("run: ").expect(&message).1).await;
        errors.push(message);
    }
    errors
}

/// The application's login owns the database. Afterwards, that role has no more members than
/// before.
#[tokio::test]
async fn a_master_migrates_a_database_closed_to_public_and_does_not_keep_the_owners_role() {
    let rds = with_master().await;
    let closed = r#"ALTER DATABASE shop OWNER TO "The shop"; REVOKE ALL ON DATABASE shop FROM PUBLIC;
                    GRANT rds_iam TO "The shop""#;
    rds.client.batch_execute(closed).await.unwrap();
    let n_members = rds.text(MEMBERS).await;
    let (function, _secrets) = function(&rds.url_as("master")).await;
    assert_eq!(deploy(&function).await.unwrap()["changed"], 1);
    assert_eq!(deploy(&function).await.unwrap()["changed"], 0);
    assert_eq!(rds.text(MEMBERS).await, n_members);
    let privileges = "SELECT string_agg(grantee::regrole || ' ' || privilege_type, ', '
                                    ORDER BY grantee, privilege_type)
                  FROM pg_database, aclexplode(datacl) WHERE datname = 'shop' AND grantee <> datdba";
    let expected = "master CONNECT, master CREATE, relay CONNECT, operator CONNECT";
    assert_eq!(rds.text(privileges).await, expected);
}

/// Runs the check that precedes a deploy, and returns the obstacles that it finds.
async fn obstacles(url: &str, producer: &str) -> Vec<String> {
    let check = ["migrate", "--check", "--for-deploy", "--new-logins", "--output", "json"];
    let args = [&check[..], &["--producer", producer]].concat();
    let ended = outbox(&with_password(url, PASSWORD), &args).await;
    let report: serde_json::Value = serde_json::from_str(&ended.stdout).expect(&ended.output);
    serde_json::from_value(report["obstacles"].clone()).unwrap()
}

#[tokio::test]
async fn the_check_before_a_deploy_suggests_a_fix_exactly_if_the_migration_would_fail() {
    const OWNS: &str = "ALTER DATABASE shop OWNER TO master";
    const CLOSED: &str =
        "REVOKE ALL ON DATABASE shop FROM PUBLIC; GRANT CONNECT ON DATABASE shop TO master";
    const ROLES: &str = "CREATE ROLE outbox_producer; CREATE ROLE outbox_consumer;
                         CREATE ROLE outbox_relay; CREATE ROLE outbox_admin";
    let rds = with_master().await;
    let url = rds.url_as("master");
    let superuser = rds.owner_url.username();
    for (layout, has_obstacles) in [
        (&[OWNS][..], false),
        (&[CLOSED, r#"ALTER DATABASE shop OWNER TO "The shop""#], false),
        (&[r#"CREATE SCHEMA outbox AUTHORIZATION "The shop""#], false),
        (&[CLOSED], true),
        (&[OWNS, "ALTER ROLE master NOCREATEROLE"], true),
        (&[OWNS, ROLES, "ALTER ROLE master NOCREATEROLE"], true),
    ] {
        run_in_shop(&rds, &layout.join("; ")).await;
        let (function, _secrets) = function(&url).await;
        let mut found = obstacles(&url, "The shop").await;
        assert_eq!(!found.is_empty(), has_obstacles, "{layout:?}: {found:#?}");
        assert_eq!(deploy(&function).await.is_err(), has_obstacles, "{layout:?}");
        while let Some(first) = obstacles(&url, "The shop").await.into_iter().next() {
            run_in_shop(&rds, first.rsplit_once("run: ").expect(&first).1).await;
            found.push(first);
            assert!(found.len() < 20, "the advice has not helped: {found:#?}");
        }
        deploy(&function).await.unwrap();
        assert_eq!(obstacles(&url, "the shop").await.len(), 1, "a misspelt producer");

        let ours = "relay, operator, outbox_producer, outbox_consumer, outbox_relay, outbox_admin";
        let reset = format!(
            r#"DROP SCHEMA outbox CASCADE; ALTER DATABASE shop OWNER TO {superuser};
               REVOKE ALL ON DATABASE shop FROM master, "The shop" CASCADE;
               GRANT CONNECT ON DATABASE shop TO PUBLIC; DROP OWNED BY {ours}; DROP ROLE {ours}"#
        );
        run_in_shop(&rds, &reset).await;
    }
}

/// The master owns the database, so it can read the outbox, but a superuser owns that.
#[tokio::test]
async fn the_check_before_a_deploy_finds_that_the_master_may_not_admit_logins() {
    let rds = with_master().await;
    let roles = "outbox_producer, outbox_relay, outbox_admin";
    let install = outbox_store::install_sql(&outbox_store::Schema::default());
    let set_up =
        format!("ALTER DATABASE shop OWNER TO master; GRANT {roles} TO master WITH ADMIN OPTION");
    run_in_shop(&rds, &format!("{install}; {set_up}")).await;
    let url = rds.url_as("master");
    let (function, _secrets) = function(&url).await;
    assert_refused(deploy(&function).await, "not_ready", "GRANT USAGE ON SCHEMA outbox TO relay");

    let found = obstacles(&url, "The shop").await;
    assert_eq!(found.len(), 2, "{found:#?}");
    run_in_shop(&rds, found[0].rsplit_once("run: ").unwrap().1).await;
    assert_eq!(obstacles(&url, "The shop").await, [""; 0]);
    deploy(&function).await.unwrap();
}

#[tokio::test]
async fn doctor_reports_healthy_after_a_deploy_into_a_database_with_an_existing_application() {
    let rds = with_master().await;
    run_in_shop(&rds, include_str!("../../../lived_in.sql")).await;
    run_in_shop(&rds, &format!("ALTER ROLE shop_owner PASSWORD '{PASSWORD}'")).await;
    let (function, _secrets) = function(&rds.url_as("shop_owner")).await;
    deploy(&function).await.unwrap();
    let diagnosis = function.invoke(&json!({ "command": "doctor" }), MINUTE).await.unwrap();
    assert_eq!(diagnosis["healthy"], true, "{diagnosis}");
}

#[tokio::test]
async fn if_the_master_user_cannot_grant_the_error_gives_each_grant_and_who_must_run_it() {
    let rds = with_master().await;
    rds.client.batch_execute("REVOKE ALL ON DATABASE shop FROM PUBLIC").await.unwrap();
    let (function, _secrets) = function(&rds.url_as("master")).await;
    let errors = follow_advice(&rds, &function).await;
    let owner = format!("As the database's owner {}, run: GRANT", rds.owner_url.username());
    assert_eq!(errors.len(), 4, "{errors:#?}");
    assert!(errors.iter().all(|error| error.contains(&owner)), "{errors:#?}");

    run_in_shop(&rds, "REVOKE outbox_relay FROM relay; ALTER ROLE master NOCREATEROLE").await;
    run_in_shop(&rds, "REVOKE outbox_relay FROM master CASCADE").await;
    let cure = "As a superuser, run this: GRANT outbox_relay TO relay";
    assert_refused(deploy(&function).await, "not_ready", cure);
}

/// The application's login owns the schema. The master user takes that role only for the migration.
/// Any other login fails, and the error says which login to use or which `GRANT` to run.
#[tokio::test]
async fn the_master_user_can_migrate_another_roles_schema_and_other_logins_fail_with_a_fix() {
    let rds = with_master().await;
    let owned = r#"CREATE SCHEMA outbox AUTHORIZATION "The shop"; GRANT rds_iam TO "The shop""#;
    run_in_shop(&rds, owned).await;
    let n_members = rds.text(MEMBERS).await;
    let (of_master, _secrets) = function(&rds.url_as("master")).await;
    assert_eq!(deploy(&of_master).await.unwrap()["changed"], 1);
    assert_eq!(deploy(&of_master).await.unwrap()["changed"], 0);
    assert_eq!(rds.text(MEMBERS).await, n_members);
    let diagnosis = of_master.invoke(&json!({ "command": "doctor" }), MINUTE).await.unwrap();
    assert_eq!(diagnosis["healthy"], true, "{diagnosis}");

    run_in_shop(&rds, &format!("CREATE ROLE clerk LOGIN PASSWORD '{PASSWORD}'")).await;
    let (of_clerk, _secrets) = function(&rds.url_as("clerk")).await;
    // The owner is in `rds_iam`, so granting its role to `clerk` would disable `clerk`'s password.
    let error = deploy(&of_clerk).await.unwrap_err()["errorMessage"].to_string();
    assert!(error.contains("Migrate with the login of") && !error.contains("GRANT"), "{error}");
    run_in_shop(&rds, r#"REVOKE rds_iam FROM "The shop""#).await;
    let errors = follow_advice(&rds, &of_clerk).await;
    let cure = r#"as master or a superuser, run: GRANT "The shop" TO clerk"#;
    assert!(errors.len() == 1 && errors[0].ends_with(cure), "{errors:#?}");
}

/// The migration creates logins with hashed passwords, which Neon refuses. It then sends the
/// passwords as plain text.
#[tokio::test]
async fn a_server_that_refuses_hashes_gets_plain_passwords_which_the_function_never_logs() {
    let rds = with_master().await;
    rds.client.batch_execute("ALTER DATABASE shop OWNER TO master").await.unwrap();
    let port = refusing_hashes(rds.owner_url.port().unwrap()).await;
    let (function, _secrets) = function(&format!("postgres://master@127.0.0.1:{port}/shop")).await;
    assert_eq!(deploy(&function).await.unwrap()["ready"], true);
    let output = function.process.output();
    assert!(output.contains("PASSWORD '...'") && !output.contains("cAnArY"), "{output}");
    let log = rds.text("SELECT pg_read_file(pg_current_logfile())").await;
    assert!(!log.contains("SCRAM-SHA-256$"), "a hash has passed the proxy");
}

/// A proxy that makes every statement with a password hash fail, as Neon does.
async fn refusing_hashes(server: u16) -> u16 {
    const REFUSAL: &str = "DO $$ BEGIN RAISE internal_error USING MESSAGE = 'Received HTTP code 400 from \
        control plane: {\"error\":\"Neon only supports being given plaintext passwords\"}'; END $$\0";
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let length = u32::try_from(REFUSAL.len() + 4).unwrap().to_be_bytes();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(("127.0.0.1", server)).await.unwrap();
            let (mut requests, mut to_client) = client.into_split();
            let (mut replies, mut to_server) = server.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut replies, &mut to_client).await });
            tokio::spawn(async move {
                let mut request = Vec::with_capacity(1 << 16);
                while let Ok(1..) = requests.read_buf(&mut request).await {
                    let has_hash = String::from_utf8_lossy(&request).contains("PASSWORD 'SCRAM");
                    let refusal = [b"Q", &length[..], REFUSAL.as_bytes()].concat();
                    _ = to_server.write_all(if has_hash { &refusal } else { &request }).await;
                    request.clear();
                }
            });
        }
    });
    port
}
