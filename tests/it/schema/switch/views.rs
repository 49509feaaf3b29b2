//! Databases in which the scripts of an earlier release replaced the table by a view.

use outbox_tests::Database;

use super::{Load, PAGE, POLLERS_TABLE, ROUTERS_TABLE, enqueued, shell};
use crate::cli::outbox;
use crate::cli::via::runbook::reader::blocks;
use crate::schema::upgrade::{ALL_TOOLS, Tool, at_version};

const DENIED: &str = "read or insert rows";
const RELEASE_0_1: &str = "3535810e";
pub(crate) const RELEASE_0_12: &str = "a6628771";
const INSERT: &str = "INSERT INTO outbox_messages (type, payload) VALUES";

fn released(commit: &str, script: &str) -> String {
    let mut git = std::process::Command::new("git");
    git.args(["show", &format!("{commit}:sql/migrate-in/{script}.sql")]);
    let shown = git.current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();
    assert!(shown.status.success(), "this test needs the whole history: {shown:?}");
    String::from_utf8(shown.stdout).unwrap()
}

pub(crate) async fn switch_to_view(db: &Database, commit: &str, table: &str, create: &str) {
    let shape = if table == "outboxevent" { "debezium" } else { "snake-case" };
    let route = format!("INSERT INTO migrate_in.route VALUES ('public.{table}', '*', 'orders')");
    let [common, functions, switch] =
        ["common", shape, &format!("{shape}-switch")].map(|it| released(commit, it));
    db.run(&[create, &common, &functions, &route, &switch].join(";\n")).await;
}

#[tokio::test]
async fn under_load_an_open_view_stops_the_upgrade_until_the_printed_step_has_converted_it() {
    for (table, create) in [("outbox_messages", POLLERS_TABLE), ("outboxevent", ROUTERS_TABLE)] {
        let (db, load) = (at_version(25).await, Load::default());
        db.run("ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO PUBLIC").await;
        let secured = format!("{create}; ALTER TABLE {table} ENABLE ROW LEVEL SECURITY");
        switch_to_view(&db, RELEASE_0_12, table, &secured).await;
        let shell = shell(&db.url());
        let steps = async {
            for tool in ALL_TOOLS {
                assert!(tool.upgrade(&db).await.unwrap_err().contains(DENIED), "{tool:?}");
            }
            assert!(outbox(&db.url(), &["migrate", "--check"]).await.output.contains(DENIED));
            let refusal = outbox(&db.url(), &["migrate"]).await.output;
            let step = refusal.split('`').find(|it| it.starts_with("psql ")).expect(&refusal);

            // The file must have every destination.
            db.run(&format!(
                "INSERT INTO migrate_in.route VALUES ('public.{table}', 'x', 'bills')"
            ))
            .await;
            assert!(shell.paste(step).await.output.contains("'bills'"));
            db.run("DELETE FROM migrate_in.route WHERE route_key = 'x'").await;
            shell.follow(step).await;
            assert_eq!(outbox(&db.url(), &["migrate"]).await.code, Some(0));
        };
        load.during(&db.config(), table, steps).await;
        load.assert_each_once_in_order(&enqueued(&db.client).await);
        let anonymous = db.connect().await;
        anonymous.batch_execute("SET ROLE outbox_consumer").await.unwrap();
        assert_eq!(anonymous.execute(&format!("TABLE {table}"), &[]).await.unwrap(), 0);
    }
}

#[tokio::test]
async fn under_load_a_harmless_view_is_upgraded_and_then_converted_by_the_page() {
    let (db, load) = (at_version(25).await, Load::default());
    let [convert, drop_functions] = blocks(PAGE, "Convert");
    switch_to_view(&db, RELEASE_0_12, "outbox_messages", POLLERS_TABLE).await;
    let steps = async {
        Tool::Program.upgrade(&db).await.unwrap();
        load.goes_on().await;
        db.client.batch_execute(&drop_functions).await.unwrap_err();
        shell(&db.url()).follow(&convert).await;
        db.run(&drop_functions).await;
    };
    load.during(&db.config(), "outbox_messages", steps).await;
    load.assert_each_once_in_order(&enqueued(&db.client).await);
}

#[tokio::test]
async fn with_nothing_to_migrate_only_a_view_that_is_more_open_than_its_table_fails() {
    let secured = "GRANT ALL ON VIEW_, OLD_ TO APP_; ALTER TABLE OLD_ ENABLE ROW LEVEL SECURITY;";
    let policy = format!("{secured} CREATE POLICY every ON OLD_ TO APP_ USING (true)");
    for (is_open, change) in [
        (true, "GRANT SELECT (payload) ON VIEW_ TO APP_; GRANT SELECT (id) ON OLD_ TO APP_"),
        (true, "GRANT INSERT ON VIEW_ TO PUBLIC"),
        (true, &format!("{policy} WITH CHECK (type = 't')")),
        (true, &format!("{policy}; CREATE POLICY few ON OLD_ AS RESTRICTIVE USING (id < 9)")),
        (true, &format!("{secured} ALTER TABLE OLD_ OWNER TO APP_, FORCE ROW LEVEL SECURITY")),
        (true, "GRANT SELECT ON VIEW_ TO PUBLIC; ALTER TABLE OLD_ RENAME TO kept"),
        (false, "GRANT ALL ON VIEW_ TO APP_; DROP TABLE OLD_ CASCADE"),
        (false, "GRANT ALL ON VIEW_ TO PUBLIC; DROP VIEW VIEW_; DROP TABLE OLD_"),
        (false, "GRANT ALL ON VIEW_, OLD_ TO PUBLIC"),
        (false, "GRANT ALL ON VIEW_ TO APP_; REVOKE ALL ON SCHEMA public FROM PUBLIC"),
        (false, &policy),
        (false, &format!("{secured} ALTER ROLE APP_ BYPASSRLS")),
        (false, &format!("{secured} ALTER TABLE OLD_ OWNER TO APP_")),
    ] {
        let db = Database::fresh().await;
        switch_to_view(&db, RELEASE_0_12, "outbox_messages", POLLERS_TABLE).await;
        let sql = change.replace("VIEW_", "outbox_messages").replace("OLD_", "outbox_messages_old");
        let app = db.stranger_as("outbox_consumer").await;
        db.run(&sql.replace("APP_", &app)).await;
        for args in [&["migrate"][..], &["migrate", "--check"]] {
            let ended = outbox(&db.url(), args).await;
            let verdict = (ended.code, ended.output.contains(DENIED));
            assert_eq!(verdict, (Some(is_open.into()), is_open), "{change}: {}", ended.output);
        }
        assert_eq!(Tool::Psql.upgrade(&db).await.is_err(), is_open, "{change}");
        let refusal = outbox(&db.url(), &["migrate"]).await.output;
        if let Some(revoke) = refusal.split('`').find(|it| it.starts_with("REVOKE")) {
            db.run(revoke).await;
            Tool::Program.upgrade(&db).await.unwrap();
        }
    }
}

/// A switched table with a backlog of two rows. Migration 12 edits its view and functions.
async fn switched_at_version_8() -> Database {
    let db = at_version(8).await;
    let create = format!("{POLLERS_TABLE}; {INSERT} ('t', '1'), ('t', '2')");
    switch_to_view(&db, RELEASE_0_1, "outbox_messages", &create).await;
    db
}

#[tokio::test]
async fn the_view_the_import_and_the_switch_back_of_version_8_work_after_the_upgrade() {
    let with_generated_id = "SELECT outbox.enqueue('orders', 't', '0')";
    let rows = "SELECT string_agg(payload::text, ' ' ORDER BY created_at, id) FROM outbox_messages";
    for tool in ALL_TOOLS {
        let db = switched_at_version_8().await;
        db.run(&format!("{INSERT} ('t', '3'); {with_generated_id}")).await;
        tool.upgrade(&db).await.unwrap();
        db.run(&format!("{INSERT} ('t', '4'); {with_generated_id}")).await;
        db.run("SELECT migrate_in.import_outbox_messages()").await;
        assert_eq!(db.value::<String>(rows).await, "1 2 3 4");

        db.run(&released(RELEASE_0_1, "snake-case-back")).await;
        assert_eq!(db.value::<String>(rows).await, "1 2 3 4");
        assert_eq!(enqueued(&db.client).await, [0, 0]);
    }
}

#[tokio::test]
async fn an_upgrade_blocked_by_a_locked_view_names_it_and_can_be_repeated() {
    let db = switched_at_version_8().await;
    // This locks the view, but not the message table behind it.
    db.run("BEGIN; COMMENT ON VIEW outbox_messages IS 'in use'").await;
    let output = Tool::Program.upgrade(&db).await.unwrap_err();
    assert!(output.contains("could not update view public.outbox_messages"), "{output}");
    db.run("COMMIT").await;
    Tool::Program.upgrade(&db).await.unwrap();
}

#[tokio::test]
async fn functions_that_outlived_their_view_do_not_stop_the_upgrade() {
    let db = switched_at_version_8().await;
    db.run("DROP VIEW outbox_messages").await;
    Tool::Program.upgrade(&db).await.unwrap();
}
