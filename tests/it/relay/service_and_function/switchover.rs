//! The database's host name moves to a copy while the relay is idle. Open connections stay where
//! they are.

use outbox_tests::{ClockShift, Database, eventually};

use super::host::Host;
use super::scene::Scene;

/// Runs the host until it has written to its database. The service is then in its long run.
async fn settle(scene: &Scene, host: &Host) {
    host.tick().await;
    if let Host::Service(service) = host {
        service.becomes_ready().await;
    }
    scene.enqueue(1).await;
    scene.drain(host).await;
}

async fn assert_serves_new_database(scene: &Scene, host: &Host, green: &Database) {
    for schema in scene.schemas {
        green.run(&format!("SELECT {schema}.enqueue('orders', 't', '1')")).await;
    }
    for schema in scene.schemas {
        let is_sent = format!("SELECT bool_and(dispatched_at IS NOT NULL) FROM {schema}.message");
        host.run_until("the new database's message", async || green.value(&is_sent).await).await;
    }
    assert_eq!(scene.endpoint.accepted().len(), 2 * scene.schemas.len());
}

check!(an_idle_relay_reports_a_read_only_database_and_follows_the_switchover);
async fn an_idle_relay_reports_a_read_only_database_and_follows_the_switchover(scene: &Scene) {
    let green = scene.twin().await;
    let host = scene.start(scene.command()).await;
    settle(scene, &host).await;

    let blue = scene.db.name();
    scene.db.run(&format!("ALTER DATABASE {blue} SET default_transaction_read_only = on")).await;
    scene.proxy.cut();
    match &host {
        Host::Service(service) => {
            let is_unready = async || (service.status("/readyz").await == 503).then_some(());
            eventually("/readyz to fail", is_unready).await;
            assert_eq!(service.status("/livez").await, 200);
        }
        Host::Function(_) => {
            let error = host.failed_run().await;
            assert!(error.contains("read-only"), "{error}");
        }
    }

    scene.proxy.swap_database(blue, green.name());
    assert_serves_new_database(scene, &host, &green).await;
    if let Host::Service(service) = &host {
        service.becomes_ready().await;
    }
    host.stop().await;
}

check!(an_idle_relay_follows_the_switchover_although_the_old_database_stays_writable);
async fn an_idle_relay_follows_the_switchover_although_the_old_database_stays_writable(
    scene: &Scene,
) {
    let (green, clock) = (scene.twin().await, ClockShift::build().await);
    let mut command = scene.command();
    clock.shift(&mut command, 0);
    let host = scene.start(command).await;
    settle(scene, &host).await;

    scene.proxy.swap_database(scene.db.name(), green.name());
    clock.skip(30);
    assert_serves_new_database(scene, &host, &green).await;
    host.stop_without_failures().await;
}
