//! A database that is unreachable, read-only or misconfigured.

use outbox_tests::proxy::Way;

use super::host::Host;
use super::scene::Scene;
use crate::function::{PASSWORD, with_password};

async fn set_read_only(scene: &Scene, is_read_only: bool) {
    let login = scene.url.username();
    let sql = format!("ALTER ROLE {login} SET default_transaction_read_only = {is_read_only}");
    scene.db.run(&sql).await;
}

check!(runs_fail_while_the_database_is_unreachable_and_then_catch_up);
async fn runs_fail_while_the_database_is_unreachable_and_then_catch_up(scene: &Scene) {
    let host = scene.start(scene.command()).await;
    host.tick().await;
    if let Host::Service(service) = &host {
        service.becomes_ready().await;
    }
    scene.proxy.way(Way::Closed);
    scene.proxy.cut();
    let error = host.failed_run().await;
    assert!(error.contains(&scene.proxy.port.to_string()), "{error}");
    if let Host::Service(service) = &host {
        assert_eq!(service.status("/readyz").await, 200, "a restart would not help");
    }

    scene.enqueue(3).await;
    scene.proxy.way(Way::Open);
    scene.drain(&host).await;
}

check!(a_poolers_fatal_error_does_not_stop_the_service: service_with_one, service_with_many);
async fn a_poolers_fatal_error_does_not_stop_the_service(scene: &Scene) {
    let host = scene.start(scene.command()).await;
    host.service().becomes_ready().await;
    scene.proxy.way(Way::Fatal);
    let has_failed = async || (scene.proxy.n_fatal_answers() >= 3).then_some(());
    outbox_tests::eventually("statements to fail", has_failed).await;

    scene.enqueue(3).await;
    scene.proxy.way(Way::Open);
    scene.drain(&host).await;
}

check!(runs_fail_and_send_nothing_while_the_database_is_read_only);
async fn runs_fail_and_send_nothing_while_the_database_is_read_only(scene: &Scene) {
    set_read_only(scene, true).await;
    scene.enqueue(1).await;
    let host = scene.start(scene.command()).await;
    host.failed_run().await;
    assert_eq!(scene.endpoint.calls(), 0);
    if let Host::Service(service) = &host {
        assert_eq!(service.status("/readyz").await, 503);
    }

    set_read_only(scene, false).await;
    scene.drain(&host).await;
}

check!(an_idle_service_is_not_ready_until_it_can_write: service_with_one, service_with_many);
async fn an_idle_service_is_not_ready_until_it_can_write(scene: &Scene) {
    set_read_only(scene, true).await;
    let host = scene.start(scene.command()).await;
    // A single outbox's second run lasts a minute.
    host.service().exceeds("outbox_runs_total", scene.has_sources().into()).await;
    assert_eq!(host.service().status("/readyz").await, 503);

    set_read_only(scene, false).await;
    host.service().becomes_ready().await;
}

check!(a_wrong_password_stops_the_service_with_code_3_or_fails_the_invocation);
async fn a_wrong_password_stops_the_service_with_code_3_or_fails_the_invocation(scene: &Scene) {
    let mut command = scene.command();
    command.env("OUTBOX_DATABASE_URL", with_password(scene.url.as_str(), PASSWORD));
    let host = scene.start(command).await;
    let error = host.gives_up(3, "database_sign_in").await;
    assert!(error.contains("28P01"), "{error}");
    assert!(!error.contains(PASSWORD) && !host.process().output().contains(PASSWORD));
}

check!(a_missing_schema_stops_the_service_with_code_1_or_fails_the_invocation);
async fn a_missing_schema_stops_the_service_with_code_1_or_fails_the_invocation(scene: &Scene) {
    scene.run_in_each("ALTER SCHEMA $schema RENAME TO former_$schema").await;
    let error = scene.start(scene.command()).await.gives_up(1, "schema_version").await;
    assert!(error.contains(" migrate"), "{error}");
}
