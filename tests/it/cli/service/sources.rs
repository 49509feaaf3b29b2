//! `outbox relay` with many outboxes.
//!
//! A *wake* is a small SQS message that starts a relay run. A *source* is one of many outboxes that
//! a relay serves. A *sweep* serves all outboxes in turn.

use std::time::SystemTime;

use outbox_tests::Queue;
use outbox_tests::endpoint::Endpoint;

use super::Service;
use crate::function::sources::{add_tenant, enqueue, for_sources, n_sessions_reach_zero, tenants};

/// The metrics don't name healthy sources.
#[tokio::test]
async fn the_service_notices_added_and_removed_sources_without_a_restart() {
    let (db, endpoint) = (tenants(&["acme"]).await, Endpoint::start());
    db.run("INSERT INTO public.tenant VALUES ('unmigrated', 'unmigrated')").await;
    enqueue(&db, "acme", 2).await;
    let mut command = for_sources("outbox", &db.url_as("outbox_relay").await, &endpoint, None);
    command.env("OUTBOX_SWEEP_SECONDS", "1");
    let service = Service::start(command).await;
    service.reaches("outbox_published_messages_total", 2).await;
    service.reaches("outbox_sources_unvisited", 1).await;
    service.becomes_ready().await;

    add_tenant(&db, "globex").await;
    enqueue(&db, "globex", 1).await;
    db.run("DELETE FROM public.tenant WHERE name = 'unmigrated'").await;
    service.reaches("outbox_published_messages_total", 3).await;
    service.reaches("outbox_sources_unvisited", 0).await;
    service.reaches("outbox_sources", 2).await;
    let metrics = service.metrics().await;
    assert!(!metrics.contains("acme") && !metrics.contains("globex"), "{metrics}");
    service.process.terminate();
    assert_eq!(service.process.ended().await.code, Some(0));
}

/// The service also closes its connections while it is idle.
#[tokio::test]
async fn the_service_handles_wakes_and_scheduled_messages_between_sweeps() {
    let (db, queue, endpoint) =
        (tenants(&["acme"]).await, Queue::standard().await, Endpoint::start());
    enqueue(&db, "acme", 1).await;
    let mut command =
        for_sources("outbox", &db.url_as("outbox_relay").await, &endpoint, Some(&queue));
    command.env("OUTBOX_SWEEP_SECONDS", "3600");
    let service = Service::start(command).await;
    service.reaches("outbox_published_messages_total", 1).await;
    n_sessions_reach_zero(&db).await;

    enqueue(&db, "acme", 1).await;
    db.run("SELECT acme.enqueue('orders', 't', '1', available_at => now() + interval '1 second')")
        .await;
    let wake = aws_sdk_sqs::Client::new(&Queue::sdk_config()).send_message().queue_url(queue.url());
    wake.message_body(r#"{"source":"acme"}"#).send().await.unwrap();
    service.reaches("outbox_published_messages_total", 3).await;
    n_sessions_reach_zero(&db).await;
}

#[tokio::test]
async fn a_service_for_one_source_sends_and_purges_only_there() {
    let (db, endpoint) = (tenants(&["acme", "globex"]).await, Endpoint::start());
    for tenant in ["acme", "globex"] {
        enqueue(&db, tenant, 2).await;
        db.run(&format!(
            "UPDATE {tenant}.message SET dispatched_at = now() - interval '30 days' WHERE id = 1"
        ))
        .await;
    }
    let mut command = for_sources("outbox", &db.url_as("outbox_relay").await, &endpoint, None);
    command
        .args(["--source", "acme"])
        .env("OUTBOX_PURGE_DATABASE_URL", db.url_as("outbox_admin").await);
    let service = Service::start(command).await;
    service.reaches("outbox_published_messages_total", 1).await;
    service.reaches("outbox_purges_total", 1).await;
    assert_eq!(endpoint.bodies(), ["\"acme\""]);
    let n_rows =
        "SELECT ARRAY[(SELECT count(*) FROM acme.message), (SELECT count(*) FROM globex.message)]";
    assert_eq!(db.value::<Vec<i64>>(n_rows).await, [1, 2]);
}

/// The service records its settings in each source, after it has looked up that source's last purge.
#[tokio::test]
async fn the_gauge_shows_the_latest_purge_of_any_source_even_if_checking_them_is_slow() {
    let (db, endpoint) = (tenants(&["acme", "globex"]).await, Endpoint::start());
    for (tenant, seconds_ago) in [("acme", 3_600), ("globex", 600)] {
        db.run(&format!(
            "SELECT {tenant}.record_run('purge', 'replica of {tenant}', 500, NULL, '{{}}');
             UPDATE {tenant}.run SET started_at = started_at - ago, ended_at = ended_at - ago
             FROM make_interval(secs => {seconds_ago}) AS ago;
             CREATE FUNCTION {tenant}.sleep() RETURNS trigger LANGUAGE plpgsql
             AS $$ BEGIN PERFORM pg_sleep(0.5); RETURN NULL; END $$;
             CREATE TRIGGER sleep AFTER UPDATE OF purge ON {tenant}.identity
             EXECUTE FUNCTION {tenant}.sleep()"
        ))
        .await;
    }
    let ended_by = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64() - 600.0;

    let mut command = for_sources("outbox", &db.url_as("outbox_relay").await, &endpoint, None);
    command
        .env("OUTBOX_ENABLED", "false")
        .env("OUTBOX_PURGE_DATABASE_URL", db.url_as("outbox_admin").await);
    let service = Service::start(command).await;
    assert_eq!(service.logs("purge is not due yet").await["last_by"], "replica of acme");
    let last_purge = service.value("outbox_last_purge_timestamp_seconds").await.unwrap();
    assert!((ended_by - 60.0..=ended_by).contains(&last_purge), "{last_purge} for {ended_by}");
}

/// The other catalogue has a source of the same name, and one that the relay doesn't know.
#[tokio::test]
async fn with_sources_the_purge_deletes_only_in_those_that_the_relay_serves() {
    let (db, other) = (tenants(&["acme"]).await, tenants(&["acme", "globex"]).await);
    let endpoint = Endpoint::start();
    for (db, tenant) in [(&db, "acme"), (&other, "acme"), (&other, "globex")] {
        enqueue(db, tenant, 2).await;
        db.run(&format!("UPDATE {tenant}.message SET dispatched_at = now() - interval '30 days'"))
            .await;
    }
    let relay_url = db.url_as("outbox_relay").await;
    for (purged, args, n_failed, n_purged) in
        [(&other, &[][..], 1, 0), (&other, &["--source", "acme"], 1, 0), (&db, &[], 0, 2)]
    {
        let mut command = for_sources("outbox", &relay_url, &endpoint, None);
        command.args(args).env("OUTBOX_PURGE_DATABASE_URL", purged.url_as("outbox_admin").await);
        let service = Service::start(command).await;
        service.reaches("outbox_purges_total", 1).await;
        service.reaches("outbox_failed_purges_total", n_failed).await;
        service.reaches("outbox_purged_messages_total", n_purged).await;
    }
    let n_rows =
        "SELECT (SELECT count(*) FROM acme.message) + (SELECT count(*) FROM globex.message)";
    assert_eq!(other.value::<i64>(n_rows).await, 4);
}

#[tokio::test]
async fn the_dead_messages_of_idle_sources_are_added_up_and_leave_with_their_source() {
    let (db, endpoint) = (tenants(&["acme", "globex", "fine"]).await, Endpoint::start());
    for (tenant, n_dead) in [("acme", 2), ("globex", 3)] {
        enqueue(&db, tenant, n_dead).await;
        db.run(&format!("UPDATE {tenant}.message SET dead_at = now(), dead_reason = 'refused'"))
            .await;
    }
    let mut command = for_sources("outbox", &db.url_as("outbox_relay").await, &endpoint, None);
    command.env("OUTBOX_SWEEP_SECONDS", "1");
    let service = Service::start(command).await;
    service.reaches("outbox_dead_waiting", 5).await;
    service.reaches(r#"outbox_sources_worst{source="globex",cause="dead_waiting"}"#, 3).await;
    assert!(!service.metrics().await.contains(r#"source="fine""#));
    db.run("DELETE FROM public.tenant WHERE name = 'globex'").await;
    service.reaches("outbox_dead_waiting", 2).await;
}
