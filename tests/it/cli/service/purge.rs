//! The service's own purge.

use std::collections::BTreeSet;

use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use outbox_tests::proxy::{Proxy, Way};
use outbox_tests::{Database, ScriptedS3};
use serde_json::Value;
use tokio::process::Command;
use url::Url;

use super::Service;
use crate::function::set_up;
use crate::operations::archive::old;

/// A relay that purges with a login of that role.
async fn purging(db: &Database, role: &str, endpoint: &Endpoint, s3: &ScriptedS3) -> Command {
    let mut command = set_up("outbox", &db.url_as("outbox_relay").await, endpoint);
    command
        .env("OUTBOX_PURGE_DATABASE_URL", db.url_as(role).await)
        .env("OUTBOX_ARCHIVE", s3.archive().location().to_string())
        .env("AWS_ENDPOINT_URL_S3", s3.url());
    command
}

#[tokio::test]
async fn concurrent_replicas_archive_every_message_and_a_later_replica_skips_its_purge() {
    let (db, endpoint, s3) = (Database::fresh().await, Endpoint::start(), ScriptedS3::start());
    let ids = old(&db, 50).await;
    let gate = Gate::closed();
    s3.answer_next([Answer::Accept.behind(&gate), Answer::Accept.behind(&gate)]);
    let start = async || Service::start(purging(&db, "outbox_admin", &endpoint, &s3).await).await;
    let replicas = [start().await, start().await];
    s3.calls_reached(2).await;
    assert_eq!(db.count("dispatched").await, 50);
    gate.open();
    let mut n_purged = 0.0;
    for replica in &replicas {
        replica.reaches("outbox_purges_total", 1).await;
        replica.reaches("outbox_failed_purges_total", 0).await;
        n_purged += replica.value("outbox_purged_messages_total").await.unwrap();
    }
    assert_eq!((n_purged, db.count("dispatched").await), (50.0, 0));
    let id_of =
        |line: String| serde_json::from_str::<Value>(&line).unwrap()["id"].as_i64().unwrap();
    let archived: BTreeSet<i64> = s3.objects().into_values().flatten().map(id_of).collect();
    assert_eq!(Vec::from_iter(archived), ids);

    let mut later = purging(&db, "outbox_admin", &endpoint, &s3).await;
    later.env("OUTBOX_RETENTION_HOURS", "2160");
    let later = Service::start(later).await;
    later.logs("purge is not due yet").await;
    // The later replica still records its new retention.
    let by_hand = crate::cli::outbox(&db.url(), &["purge", "--dry-run"]).await;
    assert!(by_hand.stdout.contains("2160 h"), "{by_hand:?}");
    assert_eq!(later.value("outbox_purges_total").await, Some(0.0));
    let last_purge = later.value("outbox_last_purge_timestamp_seconds").await.unwrap();
    assert!(last_purge < later.value("process_start_time_seconds").await.unwrap());
}

#[tokio::test]
async fn a_purge_that_alone_cannot_reach_its_database_fails_and_ages_from_the_start_of_the_process()
{
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let (old_host, old_url) = Proxy::to_database(&db.url()).await;
    old_host.way(Way::Closed);
    let mut command = set_up("outbox", &db.url(), &endpoint);
    command.env("OUTBOX_PURGE_DATABASE_URL", old_url);
    let service = Service::start(command).await;
    service.reaches("outbox_failed_purges_total", 1).await;
    let last_purge = service.value("outbox_last_purge_timestamp_seconds").await.unwrap();
    assert!(last_purge >= service.value("process_start_time_seconds").await.unwrap());
}

#[tokio::test]
async fn a_purge_that_fails_deletes_nothing_and_the_relay_keeps_sending() {
    for (role, reason) in
        [("outbox_producer", "GRANT outbox_admin"), ("outbox_admin", "AccessDenied")]
    {
        let (db, endpoint, s3) = (Database::fresh().await, Endpoint::start(), ScriptedS3::start());
        old(&db, 3).await;
        s3.answer_next([Answer::error(403, "AccessDenied", "not yours")]);
        let service = Service::start(purging(&db, role, &endpoint, &s3).await).await;
        let line = service.logs("purge failed").await;
        assert!(line["error"].as_str().unwrap().contains(reason), "{line}");
        service.reaches("outbox_failed_purges_total", 1).await;
        db.pending(1).await;
        service.reaches("outbox_published_messages_total", 1).await;
        assert_eq!(db.count("dispatched").await, 4);
    }
}

#[tokio::test]
async fn a_purge_authentication_failure_is_logged_without_the_password() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    let mut url = Url::parse(&db.url()).unwrap();
    url.set_password(Some(crate::cli::PASSWORD)).unwrap();
    let mut command = set_up("outbox", &db.url(), &endpoint);
    command.env("OUTBOX_PURGE_DATABASE_URL", url.as_str());
    let service = Service::start(command).await;
    service.logs("relay started").await;
    let line = service.logs("purge failed").await;
    assert!(line["error"].as_str().unwrap().contains("28P01"), "{line}");
    assert!(!service.process.output().contains(crate::cli::PASSWORD));
}

/// An upgrade must not start deleting, least of all without the archive of a separate purge job.
#[tokio::test]
async fn without_a_purge_login_nothing_is_deleted_even_if_the_relays_login_could() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    old(&db, 3).await;
    db.pending(1).await;
    let service = Service::start(set_up("outbox", &db.url(), &endpoint)).await;
    assert_eq!(service.logs("relay started").await["purge"], "off");
    service.reaches("outbox_published_messages_total", 1).await;
    assert_eq!(service.value("outbox_last_purge_timestamp_seconds").await, None);
    assert_eq!(db.count("dispatched").await, 4);
}

/// The other outbox is a copy, so it has the same id and the same oids for its tables.
#[tokio::test]
async fn a_purge_login_that_reaches_another_outbox_changes_nothing_there_and_sending_goes_on() {
    for is_due in [true, false] {
        let (mut db, endpoint) = (Database::fresh().await, Endpoint::start());
        old(&db, 3).await;
        db.store().adopt().await.unwrap();
        let other = db.copy().await;
        if !is_due {
            other.run("SELECT outbox.record_run('purge', 'its own', 500, NULL, '{}')").await;
        }
        let state = "SELECT concat_ws(' ', (SELECT count(*) FROM outbox.message),
            (SELECT count(*) FROM outbox.run), (SELECT string_agg(i::text, '') FROM outbox.identity AS i))";
        let before: String = other.value(state).await;

        let mut command = set_up("outbox", &db.url(), &endpoint);
        command.env("OUTBOX_PURGE_DATABASE_URL", other.url()).env("OUTBOX_RETENTION_HOURS", "1");
        let service = Service::start(command).await;
        let line = service.logs("purge failed").await;
        assert_eq!(line["error.type"], "purge_other_outbox", "{line}");
        service.reaches("outbox_failed_purges_total", 1).await;
        db.pending(1).await;
        service.reaches("outbox_published_messages_total", 1).await;
        assert_eq!(other.value::<String>(state).await, before);
    }
}

#[tokio::test]
async fn a_purge_login_that_reaches_no_outbox_is_told_which_setting_to_correct() {
    let (db, empty) = tokio::join!(Database::fresh(), Database::fresh());
    empty.run("DROP SCHEMA outbox CASCADE").await;
    let endpoint = Endpoint::start();
    let mut command = set_up("outbox", &db.url(), &endpoint);
    command.env("OUTBOX_PURGE_DATABASE_URL", empty.url());
    let line = Service::start(command).await.logs("purge failed").await;
    assert!(line["error"].to_string().contains("Correct OUTBOX_PURGE_DATABASE_URL"), "{line}");
}

#[tokio::test]
async fn a_purge_may_reach_the_relays_outbox_by_another_address() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    old(&db, 3).await;
    let (_proxy, url) = Proxy::to_database(&db.url_as("outbox_relay").await).await;
    let mut command = set_up("outbox", &url, &endpoint);
    command.env("OUTBOX_PURGE_DATABASE_URL", db.url_as("outbox_admin").await);
    Service::start(command).await.reaches("outbox_purged_messages_total", 3).await;
}

#[tokio::test]
async fn nothing_is_purged_while_the_relays_database_cannot_be_compared() {
    let (db, endpoint) = (Database::fresh().await, Endpoint::start());
    old(&db, 3).await;
    let (proxy, url) = Proxy::to_database(&db.url()).await;
    proxy.way(Way::Closed);
    let mut command = set_up("outbox", &url, &endpoint);
    command.env("OUTBOX_PURGE_DATABASE_URL", db.url()).env("OUTBOX_ENABLED", "false");
    Service::start(command).await.logs("could not look up the last purge, retrying").await;
    assert_eq!(db.count("dispatched").await, 3);
}
