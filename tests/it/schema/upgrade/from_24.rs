//! Upgrading from schema version 24. It drops the *old views* `message_with_payload` and `payload`,
//! unless the application uses them.

use std::time::{Duration, Instant};

use outbox_store::{Login, Repairs, SCHEMA_VERSION, Schema, lacking_in, upgrade_sql};
use outbox_tests::Database;

use super::{ALL_TOOLS, ENQUEUE, Tool, at_version};
use crate::cli::outbox;
use crate::database::roles::connect_as;
use crate::schema::install_file::{assert_same, assert_same_as_a_new_install, dump};
use crate::schema::repair::doctor;

const OLD_VIEWS: [&str; 2] = ["message_with_payload", "payload"];

/// Ways to use the view `{view}`, each with a query that must return the payload afterwards.
const USES: [(&str, &str); 11] = [
    ("CREATE VIEW mine AS SELECT payload FROM outbox.{view}", "TABLE mine"),
    ("CREATE MATERIALIZED VIEW mine AS SELECT payload FROM outbox.{view}", "TABLE mine"),
    ("CREATE FUNCTION mine() RETURNS text RETURN (SELECT payload FROM outbox.{view})", "SELECT mine()"),
    (
        r#"CREATE FUNCTION mine() RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT v.payload FROM "outbox"."{view}" AS v); END'"#,
        "SELECT mine()",
    ),
    (
        "CREATE FUNCTION outbox.mine() RETURNS text LANGUAGE sql SET search_path = outbox AS 'SELECT v.payload FROM {view} AS v'",
        "SELECT outbox.mine()",
    ),
    (
        "CREATE FUNCTION mine() RETURNS text LANGUAGE sql SET search_path = outbox AS 'SELECT v.payload FROM message, {view} AS v'",
        "SELECT mine()",
    ),
    (
        "CREATE FUNCTION enqueue(tenant text, OUT body text) LANGUAGE plpgsql
         AS $$ BEGIN EXECUTE format('SELECT v.payload FROM %I.{view} AS v', tenant) INTO body; END $$",
        "SELECT enqueue('outbox')",
    ),
    (
        "GRANT USAGE ON SCHEMA outbox TO pg_monitor; GRANT SELECT ON outbox.{view} TO pg_monitor",
        "SELECT payload FROM outbox.{view} WHERE has_table_privilege('pg_monitor', 'outbox.{view}', 'SELECT')",
    ),
    (
        "GRANT SELECT (payload) ON outbox.{view} TO outbox_producer",
        "SELECT payload FROM outbox.{view} WHERE has_any_column_privilege('outbox_producer', 'outbox.{view}', 'SELECT')",
    ),
    (
        "CREATE RULE mine AS ON DELETE TO outbox.{view} DO INSTEAD NOTHING",
        "SELECT payload FROM outbox.{view}, pg_rules WHERE rulename = 'mine'",
    ),
    (
        "CREATE FUNCTION mine() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN OLD; END';
         CREATE TRIGGER mine INSTEAD OF DELETE ON outbox.{view} FOR EACH ROW EXECUTE FUNCTION mine()",
        "DELETE FROM outbox.{view} RETURNING payload",
    ),
];

#[tokio::test]
async fn every_tool_drops_the_old_views_if_nothing_uses_them() {
    for tool in ALL_TOOLS {
        let db = with_a_message().await;
        // It names only a column, and a table of another schema.
        db.run(
            "CREATE TABLE public.payload (body text);
             CREATE FUNCTION mine() RETURNS SETOF text LANGUAGE sql
             AS 'SELECT m.payload FROM outbox.message AS m UNION SELECT body FROM public.payload'",
        )
        .await;
        tool.upgrade(&db).await.unwrap();
        assert_eq!(old_views(&db).await, [""; 0], "{tool:?}");
        assert_eq!(db.value::<String>("SELECT mine()").await, "p");
        db.run("DROP FUNCTION mine; DROP TABLE public.payload").await;
        assert_same_as_a_new_install(&db).await;
        assert_up_to_date(&db).await;
    }
}

#[tokio::test]
async fn an_old_view_that_the_application_uses_stays_and_the_other_goes() {
    let db = with_a_message().await;
    let upgrade = upgrade_sql(&Schema::default(), 24, SCHEMA_VERSION);
    for view in OLD_VIEWS {
        for (set_up, query) in USES {
            let [set_up, query] = [set_up, query].map(|sql| sql.replace("{view}", view));
            db.run(&format!("BEGIN; {set_up}; {upgrade}")).await;
            assert_eq!(old_views(&db).await, [view], "{set_up}");
            assert_eq!(db.value::<String>(&query).await, "p", "{set_up}");
            db.run("ROLLBACK").await;
        }
    }
}

#[tokio::test]
async fn doctor_and_migrate_accept_the_old_views_that_stayed() {
    for tool in ALL_TOOLS {
        let db = with_a_message().await;
        db.run("CREATE VIEW mine AS SELECT p.payload FROM outbox.payload AS p JOIN outbox.message_with_payload USING (id)").await;
        tool.upgrade(&db).await.unwrap();
        assert_eq!(db.value::<String>("TABLE mine").await, "p", "{tool:?}");
        let admin = connect_as(&db, "outbox_admin").await;
        assert_eq!(admin.execute("TABLE outbox.payload", &[]).await.unwrap(), 1);
        assert_up_to_date(&db).await;
    }
}

#[tokio::test]
async fn doctor_notes_extra_grants_on_an_old_view_and_on_its_schema() {
    let db = with_a_message().await;
    db.run("GRANT SELECT ON outbox.payload TO PUBLIC; GRANT CREATE ON SCHEMA outbox TO PUBLIC")
        .await;
    Tool::Program.upgrade(&db).await.unwrap();
    let (code, output) = doctor(&db.url_as("outbox_admin").await).await;
    assert_eq!(code, Some(0), "{output}");
    let differences = db.store().differences().await.unwrap().unwrap();
    let texts: Vec<_> = differences.iter().map(|it| it.text.as_str()).collect();
    let note = "PUBLIC has more rights than a new install gives: SELECT ON payload; CREATE ON SCHEMA outbox";
    assert_eq!(texts, [note]);
}

#[tokio::test]
async fn a_table_of_the_application_may_have_the_name_of_an_old_view() {
    let create = "CREATE TABLE outbox.payload (); GRANT SELECT ON outbox.payload TO PUBLIC";
    let (upgraded, installed) = (with_a_message().await, Database::empty().await);
    upgraded.run(&format!("DROP VIEW outbox.payload; {create}")).await;
    installed.run(&format!("CREATE SCHEMA outbox; {create}")).await;
    for db in [upgraded, installed] {
        assert_eq!(outbox(&db.url(), &["migrate"]).await.code, Some(0));
        assert_eq!(old_views(&db).await, ["payload"]);
        assert_up_to_date(&db).await;
    }
}

#[tokio::test]
async fn the_upgrade_succeeds_where_a_tool_has_dropped_the_old_objects() {
    let db = with_a_message().await;
    db.run(
        "DROP VIEW outbox.payload, outbox.message_with_payload;
         DROP FUNCTION outbox.finish_upgrade",
    )
    .await;
    Tool::Psql.upgrade(&db).await.unwrap();
    assert_same_as_a_new_install(&db).await;
}

#[tokio::test]
async fn the_upgrade_keeps_options_of_views_and_functions_and_lets_readers_of_ids_read_the_first_id()
 {
    let db = with_a_message().await;
    db.run(
        "ALTER VIEW outbox.dead_letter SET (security_barrier);
         ALTER FUNCTION outbox.enqueue_many SET search_path = pg_catalog, pg_temp;
         GRANT SELECT (id) ON outbox.message, outbox.message_status TO pg_monitor;
         GRANT SELECT (payload) ON outbox.dead_letter TO pg_monitor;
         CREATE VIEW public.mine AS SELECT * FROM outbox.dead_letter",
    )
    .await;
    Tool::Psql.upgrade(&db).await.unwrap();
    let options = "SELECT reloptions || proconfig FROM pg_class AS c, pg_proc
                   WHERE c.oid = 'outbox.dead_letter'::regclass AND proname = 'enqueue_many'";
    assert_eq!(
        db.value::<Vec<String>>(options).await,
        ["security_barrier=true", "search_path=pg_catalog, pg_temp"]
    );
    for (name, may_read) in [("message", true), ("message_status", true), ("dead_letter", false)] {
        let sql = format!(
            "SELECT has_column_privilege('pg_monitor', 'outbox.{name}', 'enqueued_as', 'SELECT')"
        );
        assert_eq!(db.value::<bool>(&sql).await, may_read, "{name}");
    }
    let reads_size = "SELECT has_column_privilege('pg_monitor', 'outbox.dead_letter', 'payload_bytes', 'SELECT')";
    assert!(db.value::<bool>(reads_size).await);
    db.run("TABLE public.mine").await;
}

/// Each login gets the rights of a role as direct grants, and has no role.
#[tokio::test]
async fn a_relay_and_an_operator_with_direct_grants_get_the_functions_for_kept_targets() {
    let db = with_a_message().await;
    let relay = db.stranger_as("pg_monitor").await;
    let operator = db.stranger_as("pg_monitor").await;
    let grants = dump(&db).await;
    for (role, login) in [("outbox_relay", &relay), ("outbox_admin", &operator)] {
        let of_role = grants.lines().filter_map(|line| line.strip_suffix(&format!(" TO {role};")));
        db.run(&of_role.map(|grant| format!("{grant} TO {login};")).collect::<Vec<_>>().concat())
            .await;
    }
    Tool::Psql.upgrade(&db).await.unwrap();

    for (login, role, expected) in [
        (&relay, Login::Relay, &["is_same_target", "keep_targets", "target_account"][..]),
        (&operator, Login::Admin, &["is_same_target", "target_account"]),
    ] {
        let callable = format!(
            "SELECT ARRAY(SELECT proname::text FROM pg_proc
                          WHERE proname IN ('keep_targets', 'target_account', 'is_same_target')
                            AND has_function_privilege('{login}', oid, 'EXECUTE') ORDER BY 1)"
        );
        assert_eq!(db.value::<Vec<String>>(&callable).await, expected);
        assert_eq!(db.store_as(&db.url_with(login)).lacking(role).await.unwrap(), []);
    }
}

#[tokio::test]
async fn the_upgrade_does_not_take_over_an_applications_column_enqueued_as() {
    let db = with_a_message().await;
    db.run("ALTER TABLE outbox.message ADD COLUMN enqueued_as bigint").await;
    for tool in ALL_TOOLS {
        let error = tool.upgrade(&db).await.unwrap_err();
        assert!(error.contains("column enqueued_as of table outbox.message"), "{tool:?}: {error}");
    }
}

/// The audit has a million ids in a few large rows, and many small rows.
#[tokio::test]
async fn a_large_audit_keeps_its_rows_and_histories_and_holds_up_no_producer() {
    let db = with_a_message().await;
    db.run(
        "INSERT INTO outbox.audit (actor, action, n_messages, reason, details)
         SELECT 'ada', 'reroute', 5000, 'large', (SELECT jsonb_object_agg(id, 'ordres') FROM generate_series(5001, 10000) AS id)
         FROM generate_series(1, 200);
         INSERT INTO outbox.audit (actor, action, n_messages, reason, details)
         SELECT 'ada', 'reroute', 1, 'small', jsonb_build_object(CASE n WHEN 1 THEN 1 ELSE -n END, 'ordres') FROM generate_series(1, 100000) AS n",
    )
    .await;
    let kept = "SELECT format('%s %s %s', count(*), sum(n_messages), sum(pg_column_size(details))) FROM outbox.audit";
    let before: String = db.value(kept).await;

    let producer = db.connect().await;
    let mut longest = Duration::ZERO;
    let produce = async {
        loop {
            let started = Instant::now();
            producer.batch_execute(ENQUEUE).await.unwrap();
            longest = longest.max(started.elapsed());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    // The other branch ends only by a panic. The enqueue that waited ends before the program does.
    tokio::select! {
        upgraded = Tool::Program.upgrade(&db) => drop(upgraded.unwrap()),
        () = produce => {}
    }
    assert!(longest < Duration::from_secs(1), "{longest:?}");

    assert_eq!(db.value::<String>(kept).await, before);
    let shown = outbox(&db.url(), &["show", "1"]).await.stdout;
    assert!(shown.contains("  reroute from ordres by ada") && !shown.contains("large"), "{shown}");
}

async fn with_a_message() -> Database {
    let db = at_version(24).await;
    db.run(ENQUEUE).await;
    db
}

async fn old_views(db: &Database) -> Vec<String> {
    let sql = "SELECT ARRAY(SELECT relname::text FROM pg_class
                            WHERE relnamespace = 'outbox'::regnamespace AND relname::text = ANY ($1) ORDER BY 1)";
    db.client.query_one(sql, &[&&OLD_VIEWS[..]]).await.unwrap().get(0)
}

/// `doctor` finds no difference from a new install, and `migrate` changes nothing.
async fn assert_up_to_date(db: &Database) {
    assert_eq!(db.store().differences().await.unwrap(), Some(vec![]));
    assert_eq!(lacking_in(&db.client, &Schema::default()).await.unwrap(), Repairs::default());
    let (code, output) = doctor(&db.url_as("outbox_admin").await).await;
    assert_eq!(code, Some(0), "{output}");

    let before = dump(db).await;
    assert_eq!(outbox(&db.url(), &["migrate"]).await.stdout, "up to date\n");
    assert_same(&dump(db).await, &before);
}
