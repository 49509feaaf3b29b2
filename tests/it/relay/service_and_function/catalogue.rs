//! The catalogue: a SQL query in `OUTBOX_SOURCES` that returns the list of sources.
//!
//! A *source* is one of many outboxes that a relay serves.

use serde_json::Value;
use tokio::process::Command;

use super::host::Host;
use super::scene::Scene;
use crate::function::{PASSWORD, with_password};

/// Lists the scene's sources in the table `tenant`, and returns a program that reads it.
async fn with_catalogue(scene: &Scene) -> Command {
    let create = "CREATE TABLE tenant (name text, schema text); GRANT SELECT ON tenant TO PUBLIC";
    scene.db.run(create).await;
    scene.run_in_each("INSERT INTO tenant VALUES ('$schema', '$schema')").await;
    let mut command = scene.command();
    command.env("OUTBOX_SOURCES", "SELECT * FROM public.tenant ORDER BY name");
    command
}

/// Starts a host, and waits until it has served every source.
async fn serving(scene: &Scene, command: Command) -> Host {
    scene.enqueue(1).await;
    let host = scene.start(command).await;
    scene.drain(&host).await;
    host
}

check!(a_catalogue_that_becomes_empty_fails_the_run: service_with_many, function_with_many);
async fn a_catalogue_that_becomes_empty_fails_the_run(scene: &Scene) {
    let host = serving(scene, with_catalogue(scene).await).await;
    scene.db.run("ALTER TABLE tenant ENABLE ROW LEVEL SECURITY").await;
    let error = host.failed_run().await;
    assert!(error.contains("OUTBOX_SOURCES"), "{error}");

    scene.db.run("ALTER TABLE tenant DISABLE ROW LEVEL SECURITY").await;
    scene.enqueue(1).await;
    scene.drain(&host).await;
}

check!(an_unreadable_catalogue_fails_the_run_but_the_last_list_is_served: service_with_many, function_with_many);
async fn an_unreadable_catalogue_fails_the_run_but_the_last_list_is_served(scene: &Scene) {
    let host = serving(scene, with_catalogue(scene).await).await;
    scene.db.run("DROP TABLE tenant").await;
    let error = host.failed_run().await;
    assert!(error.contains("the query of OUTBOX_SOURCES"), "{error}");
    scene.enqueue(1).await;
    scene.drain(&host).await;
}

check!(a_wrong_password_stops_the_service_with_code_3_or_fails_the_invocation: service_with_many, function_with_many);
async fn a_wrong_password_stops_the_service_with_code_3_or_fails_the_invocation(scene: &Scene) {
    let mut command = with_catalogue(scene).await;
    command.env("OUTBOX_DATABASE_URL", with_password(scene.url.as_str(), PASSWORD));
    scene.start(command).await.gives_up(3, "database_sign_in").await;
}

check!(invalid_catalogue_rows_and_failing_sources_have_separate_metrics: service_with_many, function_with_many);
async fn invalid_catalogue_rows_and_failing_sources_have_separate_metrics(scene: &Scene) {
    let command = with_catalogue(scene).await;
    scene.db.run("INSERT INTO tenant VALUES ('unfinished', NULL), ('unmigrated', 'new')").await;
    let host = serving(scene, command).await;
    let troubles = [("invalid", "unfinished"), ("unvisited", "unmigrated")];
    if let Host::Service(service) = &host {
        for (cause, source) in troubles {
            service.reaches(&format!("outbox_sources_{cause}"), 1).await;
            let metrics = service.metrics().await;
            assert!(
                metrics.lines().any(|it| it.contains(cause) && it.contains(source)),
                "{metrics}"
            );
        }
        service.becomes_ready().await;
    }
    let output = host.stop().await;
    assert!(!output.contains("run failed"));
    if let Host::Function(_) = &host {
        let lines: Vec<Value> = output.lines().filter_map(|line| line.parse().ok()).collect();
        for (cause, source) in troubles {
            let metric = format!("outbox.sources.{cause}");
            assert_eq!(lines.iter().find_map(|line| line[&metric].as_u64()), Some(1), "{metric}");
            assert!(lines.iter().any(|it| it["cause"] == cause && it["outbox.source"] == source));
        }
    }
}

check!(sighup_reads_the_list_at_once: service_with_many);
async fn sighup_reads_the_list_at_once(scene: &Scene) {
    let mut command = with_catalogue(scene).await;
    command.env("OUTBOX_SWEEP_SECONDS", "3600");
    scene.db.run("DELETE FROM tenant WHERE name = 'acme'").await;
    scene.enqueue(1).await;
    let host = scene.start(command).await;
    host.service().reaches("outbox_published_messages_total", 1).await;

    scene.db.run("INSERT INTO tenant VALUES ('acme', 'acme')").await;
    host.process().hang_up();
    scene.drain(&host).await;
}
