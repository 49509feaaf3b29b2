//! Migration tools that remove comments and blank lines, or change the line ends.

use outbox_store::{SCHEMA_VERSION, Schema, install_sql, upgrade_sql};
use outbox_tests::Database;

use super::{ENQUEUE, at_version};
use crate::cli::outbox;
use crate::schema::repair::doctor;

/// Cuts each line where `comment` starts, even in a string.
fn stripped(sql: &str, comment: &str) -> String {
    assert!(!sql.contains("/*"), "a tool would cut here too");
    let lines = sql.lines().filter_map(|line| line.split(comment).next()).map(str::trim);
    lines.filter(|line| !["", "--"].contains(line)).collect::<Vec<_>>().join("\r\n")
}

#[tokio::test]
async fn the_schema_is_up_to_date_after_an_install_or_upgrade_with_comments_stripped() {
    let schema = Schema::default();
    // Released migrations have options such as `--from` in their hints. Later SQL spells those
    // `E'-\-from'`.
    for (version, sql, comment) in [
        (0, install_sql(&schema), "--"),
        (19, upgrade_sql(&schema, 19, SCHEMA_VERSION), "--"),
        (8, upgrade_sql(&schema, 8, SCHEMA_VERSION), "-- "),
    ] {
        let db = at_version(version).await;
        db.run(&stripped(&sql, comment)).await;
        db.run(ENQUEUE).await;
        let checked = outbox(&db.url(), &["migrate", "--check"]).await;
        assert_eq!(checked.code, Some(0), "from {version}: {}", checked.output);
        let (code, output) = doctor(&db.url()).await;
        assert_eq!(code, Some(0), "from {version}: {output}");
    }
}

#[tokio::test]
async fn the_schema_comparison_ignores_a_comment_unless_it_hides_code_or_is_inside_a_string() {
    let db = Database::fresh().await;
    let function: String =
        db.value("SELECT pg_get_functiondef('outbox.record_run'::regproc)").await;
    for (old, new, is_change) in [
        ("RETURN false;", "RETURN /* it's /* read */ only */ false; -- Ours.", false),
        ("RETURN false;", "-- RETURN false;", true),
        ("RETURN false;", "/* RETURN false; */", true),
        ("'7 days'", "'7 /* long */ days'", true),
    ] {
        assert!(function.contains(old), "{old}");
        db.run(&function.replace(old, new)).await;
        let differences = db.store().differences().await.unwrap().unwrap();
        assert_eq!(differences.len(), usize::from(is_change), "{new}");
    }
}
