//! Upgrading from schema version 16, the last without commit order.

use outbox_tests::Database;
use url::Url;

use super::{ALL_TOOLS, Tool, at_version, run_psql};
use crate::application::commit_order::n_locks;
use crate::database::roles::connect_as;
use crate::schema::install_file::assert_same_as_a_new_install;

const GROUPED: &str = "SELECT outbox.enqueue('orders', 't', 'p', 'g')";

#[tokio::test]
async fn every_tool_waits_for_an_open_producer_and_leaves_commit_order_off() {
    for tool in ALL_TOOLS {
        let db = at_version(16).await;
        db.run("INSERT INTO outbox.destination (name, max_bytes) VALUES ('orders', 2048)").await;
        let producer = connect_as(&db, "outbox_producer").await;
        producer.batch_execute(&format!("BEGIN; {GROUPED}")).await.unwrap();
        let (upgraded, ()) = tokio::join!(tool.upgrade(&db), async {
            db.lock_waits(1).await;
            producer.batch_execute("COMMIT").await.unwrap();
        });
        upgraded.unwrap();
        assert_same_as_a_new_install(&db).await;

        producer.batch_execute(&format!("BEGIN; {GROUPED}")).await.unwrap();
        assert_eq!(n_locks(&db).await, 0, "{tool:?}");
        db.run("UPDATE outbox.destination SET commit_order = true").await;
        producer.batch_execute(GROUPED).await.unwrap();
        assert_eq!(n_locks(&db).await, 2, "{tool:?}");
    }
}

#[tokio::test]
async fn a_renamed_sequence_stops_the_upgrade_with_the_statement_that_fixes_it() {
    let db = at_version(16).await;
    db.run("ALTER SEQUENCE outbox.message_id_seq RENAME TO ids").await;
    let error = Tool::Printed.upgrade(&db).await.unwrap_err();
    assert!(error.contains("ALTER SEQUENCE outbox.ids RENAME TO message_id_seq"), "{error}");
    db.run("ALTER SEQUENCE outbox.ids RENAME TO message_id_seq").await;
    Tool::Program.upgrade(&db).await.unwrap();
}

/// Without `outbox migrate`, whose repairs would hide a mistake in the migration.
#[tokio::test]
async fn new_objects_belong_to_the_owner_and_get_no_default_privileges() {
    let db = Database::closed().await;
    let mut logins = Vec::new();
    for _ in 0..3 {
        let url = db.url_as("pg_read_all_stats").await;
        logins.push((Url::parse(&url).unwrap().username().to_owned(), url));
    }
    let [(owner, owners_url), (writer, _), (stranger, _)] = logins.as_slice() else {
        unreachable!()
    };
    db.run(outbox_store::roles_sql()).await;
    let database: String = db.value("SELECT current_database()::text").await;
    db.run(&format!("GRANT CREATE ON DATABASE {database} TO {owner}")).await;
    let install = outbox_store::upgrade_sql(&outbox_store::Schema::default(), 0, 16);
    run_psql(owners_url, &install, &[]).await.unwrap();
    db.run(&format!(
        "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA outbox TO {writer};
         ALTER DEFAULT PRIVILEGES IN SCHEMA outbox GRANT ALL ON FUNCTIONS TO {stranger};
         ALTER DEFAULT PRIVILEGES IN SCHEMA outbox GRANT ALL ON TABLES TO {stranger};
         ALTER DEFAULT PRIVILEGES IN SCHEMA outbox GRANT ALL ON SEQUENCES TO {stranger}"
    ))
    .await;
    Tool::Psql.upgrade(&db).await.unwrap();

    let wrong = format!(
        "SELECT ARRAY(
             SELECT name::text
             FROM (SELECT proname, proowner, proacl FROM pg_proc WHERE pronamespace = 'outbox'::regnamespace
                   UNION ALL
                   SELECT relname, relowner, relacl FROM pg_class WHERE relnamespace = 'outbox'::regnamespace) AS object (name, owner, acl)
             WHERE owner <> '{owner}'::regrole OR acl::text LIKE '%{stranger}%'
         )"
    );
    assert_eq!(db.value::<Vec<String>>(&wrong).await, [""; 0]);
    let may_lock = format!(
        "SELECT has_function_privilege('{writer}', 'outbox.lock_groups'::regproc, 'EXECUTE')"
    );
    assert!(db.value::<bool>(&may_lock).await, "a login with its own grant on enqueue");
}
