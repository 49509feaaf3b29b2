//! The steps of `docs/deploying/uninstall.md` that delete data.

use outbox_tests::{Bucket, Database, Queue};

use crate::cli::via::runbook::reader::{Shell, blocks};
use crate::cli::via::runbook::untidy::{Untidy, usual};
use crate::schema::upgrade::run_psql;

const PAGE: &str = "docs/deploying/uninstall.md";

async fn assert_refused(url: &str, why: &str) {
    let [_, drop] = blocks(PAGE, "Uninstall");
    let error = run_psql(url, &drop, &[]).await.unwrap_err();
    assert!(error.contains(why), "{error}");
}

#[tokio::test]
async fn the_schema_stays_while_it_has_unsent_messages_or_the_applications_tables() {
    let untidy = Untidy::new("orders").await;
    let owner = untidy.db.url_of("owner");
    assert_refused(&owner, "unsent").await;
    untidy.assert_fates(usual).await;
    untidy.db.run("TRUNCATE outbox.message").await;
    assert_refused(&owner, "other tables").await;
}

#[tokio::test]
async fn the_schema_stays_if_row_security_hides_its_messages_from_the_owner() {
    let untidy = Untidy::new("orders").await;
    untidy.db.run("ALTER TABLE outbox.message FORCE ROW LEVEL SECURITY").await;
    assert_refused(&untidy.db.url_of("owner"), "row-level security").await;
}

#[tokio::test]
async fn the_schema_is_dropped_only_once_its_last_message_is_archived() {
    let (db, bucket) = tokio::join!(Database::fresh(), Bucket::create());
    let shell =
        Shell::new(&[("DATABASE_URL", &db.url()), ("AWS_ENDPOINT_URL", &Queue::endpoint_url())]);
    let [purge, drop] = blocks(PAGE, "Uninstall");
    let filled = purge.replace("s3://BUCKET/PREFIX", &bucket.archive_url());
    let send = "INSERT INTO outbox.message (destination, message_type, payload, dispatched_at)
                VALUES ('orders', 't', '{}', now())";
    db.run(send).await;
    shell.follow(&filled).await;

    db.run(send).await;
    assert_ne!(shell.paste(&purge).await.code, Some(0), "the placeholder is no address");
    assert_refused(&db.url(), "not archived").await;
    shell.follow(&filled).await;
    run_psql(&db.url(), &drop, &[]).await.unwrap();
    assert!(db.value::<bool>("SELECT to_regnamespace('outbox') IS NULL").await);
}
