//! `outbox migrate --print-sql`. `make check-examples ONLY=migrations` runs its output through other tools.

use std::fs;
use std::path::{Path, PathBuf};

use outbox_store::SCHEMA_VERSION;
use outbox_tests::{Database, Ended, Process, program};

use super::{command, outbox, sentence};
use crate::schema::upgrade::{at_version, run_psql};

async fn print(options: &[&str]) -> Ended {
    let mut print = program("outbox");
    print.args(["migrate", "--print-sql"]).args(options);
    Process::start(print).ended().await
}

/// A folder with these empty files.
fn folder_with(files: &[&str]) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(uuid::Uuid::new_v4().to_string());
    for file in files.iter().map(|file| folder.join(file)) {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "").unwrap();
    }
    folder
}

/// Returns the paths that were written, relative to the folder.
async fn write_into(folder: &Path, options: &[&str]) -> Vec<String> {
    let folder = folder.to_str().unwrap();
    let ended = print(&[&["--into", folder, "--output", "json"], options].concat()).await;
    let paths: Vec<String> = serde_json::from_str(&ended.stdout).expect(&ended.output);
    paths.iter().map(|path| path[folder.len() + 1..].to_owned()).collect()
}

#[tokio::test]
async fn the_install_sql_prints_without_a_database_and_runs_with_crlf_line_endings() {
    let mut print = program("outbox");
    print.args(["migrate", "--print-sql"]).env("OUTBOX_SCHEMA", "Mail Box");
    let printed = Process::start(print).ended().await;
    assert_eq!(printed.code, Some(0), "{}", printed.output);

    let db = Database::empty().await;
    run_psql(&db.url(), &printed.stdout.replace('\n', "\r\n"), &[]).await.unwrap();
    for (args, expected) in [(&["migrate", "--check"][..], "up to date"), (&["status"], "healthy")]
    {
        let mut command = command(&db.url(), args);
        command.env("OUTBOX_SCHEMA", "Mail Box");
        let ended = Process::start(command).ended().await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
        assert!(ended.stdout.starts_with(expected), "{}", ended.output);
    }
}

#[tokio::test]
async fn the_upgrade_sql_preserves_the_transactions_settings_and_can_be_rolled_back() {
    let db = at_version(8).await;
    db.run("SET lock_timeout = '7s'; BEGIN").await;
    db.run(&print(&["--from", "8"]).await.stdout).await;
    let settings =
        "SELECT current_setting('lock_timeout') || ' ' || current_setting('client_min_messages')";
    assert_eq!(db.value::<String>(settings).await, "7s notice");
    db.run("ROLLBACK").await;
    assert_eq!(db.value::<i32>("SELECT outbox.schema_version()").await, 8);
}

#[tokio::test]
async fn an_upgrade_from_the_wrong_version_names_the_right_command() {
    let sql = print(&["--from", "15"]).await.stdout;
    for (db, expected) in
        [(at_version(8).await, "--from 8`"), (Database::empty().await, "--print-sql`")]
    {
        let error = run_psql(&db.url(), &sql, &[]).await.unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(sentence(&print(&["--from", "999"]).await).contains("knows versions up to"));
}

#[tokio::test]
async fn flyway_files_are_numbered_after_the_existing_ones_and_apply_one_by_one() {
    let folder = folder_with(&["V009__orders.sql", "2026/V010_2__index.sql", "R__views.sql"]);
    let files = write_into(&folder, &["--from", "8"]).await;
    assert_eq!(files[0], "V011__outbox_v9_misspelt_destinations.sql");
    let db = at_version(8).await;
    db.pending(1).await;
    for file in files {
        run_psql(&db.url(), &fs::read_to_string(folder.join(file)).unwrap(), &["-1"])
            .await
            .unwrap();
    }
    assert_eq!(outbox(&db.url(), &["migrate", "--check"]).await.code, Some(0));
    for options in [&[][..], &["--from", "8"]] {
        assert_eq!(write_into(&folder, options).await, [""; 0]);
    }
    fs::remove_dir_all(folder).unwrap();
}

#[tokio::test]
async fn a_flyway_version_with_several_parts_is_raised_in_its_last_part() {
    for (existing, expected) in [
        (
            &["V1__a.sql", "V2025.12.30.1700__b.sql", "V2026.01.05.0900__c.sql"][..],
            "V2026.01.05.0901",
        ),
        (&["V1_9__a.sql", "V1_10__2fa.sql"], "V1_11"),
        (&["V1.1__a.sql", "V1.2__b.sql", "V2__c.sql"], "V3"),
    ] {
        let folder = folder_with(existing);
        let files = write_into(&folder, &[]).await;
        assert_eq!(files, [format!("{expected}__outbox_v{SCHEMA_VERSION}_install.sql")]);
        fs::remove_dir_all(folder).unwrap();
    }
}

#[tokio::test]
async fn a_new_folder_gets_the_install_and_a_folder_with_an_older_version_gets_the_upgrade() {
    let new = folder_with(&[]);
    assert_eq!(write_into(&new, &[]).await, [format!("V1__outbox_v{SCHEMA_VERSION}_install.sql")]);
    let mut second = program("outbox");
    second.args(["migrate", "--print-sql", "--into"]).arg(&new).env("OUTBOX_SCHEMA", "billing");
    let written = Process::start(second).ended().await.output;
    assert!(written.ends_with("_install_for_schema_billing.sql\n"), "{written}");
    fs::remove_dir_all(new).unwrap();

    let earlier = folder_with(&["29990101000000_outbox_v15_install/migration.sql"]);
    let refused = print(&["--into", earlier.to_str().unwrap()]).await;
    assert!(sentence(&refused).contains("--layout prisma"), "{}", refused.output);
    let files = write_into(&earlier, &["--layout", "prisma"]).await;
    assert_eq!(files[0], "29990101000001_outbox_v16_one_table/migration.sql");
    fs::remove_dir_all(earlier).unwrap();
}
