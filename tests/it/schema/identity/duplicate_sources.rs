//! Two sources that point to the same outbox.
//!
//! A *source* is one of many outboxes that a relay serves. The *catalogue* is the SQL query that
//! lists the sources.

use outbox_tests::proxy::{Proxy, Way};
use outbox_tests::{Function, Process, eventually};
use serde_json::json;

use super::{Fleet, past};
use crate::function::MINUTE;
use crate::function::sources::{enqueue, for_sources, n_unsent};

const SAME: &str = "leads to the same outbox as the source";

/// Adds the source `twin`, at a second address of the server. `schema` is an SQL expression.
async fn add_twin(fleet: &Fleet, schema: &str) -> Proxy {
    let proxy = fleet.proxy().await;
    fleet
        .db
        .run(&format!("INSERT INTO public.tenant VALUES ('twin', {schema}, {})", proxy.port))
        .await;
    proxy
}

#[tokio::test]
async fn every_program_refuses_a_second_address_of_an_outbox_and_serves_the_first() {
    let (fleet, acme) = Fleet::with_acme().await;
    let _proxy = add_twin(&fleet, "'acme'").await;
    enqueue(&fleet.db, "acme", 1).await;
    let traces = "SELECT (SELECT count(*) FROM acme.audit) + (SELECT count(*) FROM acme.run)";
    let n_traces: i64 = fleet.db.value(traces).await;
    for args in [
        "status",
        "doctor --as admin",
        "migrate",
        "relay --source twin",
        "relay --source twin --until-drained",
        "list --source twin",
        "purge --source twin",
        "purge --source twin --dry-run",
        "pause --source twin --reason r",
        "resume --source twin --reason r",
        "enqueue --source twin --file /dev/null",
        "replay --source twin --list",
        "erase --source twin --group g --reason r --yes",
    ] {
        let output = fleet.outbox(args, 1).await;
        assert!(output.contains(&format!("twin {SAME} acme")), "{args}: {output}");
    }
    let admin = fleet.function("admin", "outbox_admin").await;
    let pause = json!({"command": "pause", "reason": "r", "source": "twin"});
    assert_eq!(admin.invoke(&pause, MINUTE).await.unwrap_err()["errorType"], "wrong_source");
    assert_eq!(fleet.db.value::<i64>(traces).await, n_traces);

    let relay = fleet.function("relay", "outbox_relay").await;
    let report = relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!([&report["dispatched"], &report["sources_unvisited"]], [1, 1]);
    assert_eq!(fleet.endpoint.accepted()[0].attributes["outbox_source"].1, "acme");
    assert_eq!(past(&fleet.db, "acme").await, acme);
}

#[tokio::test]
async fn two_addresses_of_an_unused_outbox_are_noticed_without_a_write() {
    let fleet = Fleet::unused(&["acme"]).await;
    let _proxy = add_twin(&fleet, "'acme'").await;
    for args in ["status", "doctor --as admin"] {
        let output = fleet.outbox(args, 1).await;
        assert!(output.contains(SAME), "{args}: {output}");
    }
    assert_eq!(fleet.db.value::<i64>("SELECT count(*) FROM acme.identity").await, 0);
}

#[tokio::test]
async fn a_tenant_cannot_take_over_the_default_outbox_through_a_second_address() {
    let fleet = Fleet::unused(&[]).await;
    let _proxy = add_twin(&fleet, "NULL").await;
    enqueue(&fleet.db, "outbox", 1).await;
    let output = fleet.outbox("relay --until-drained --source twin", 1).await;
    assert!(output.contains("is NULL or empty"), "{output}");

    fleet.db.run("UPDATE public.tenant SET schema = 'outbox', database = current_database()").await;
    fleet.db.run("INSERT INTO public.tenant VALUES ('default')").await;
    let output = fleet.outbox("relay --until-drained --source twin", 1).await;
    assert!(output.contains(&format!("{SAME} default")), "{output}");
    fleet.drain("default").await;
    assert_eq!(fleet.endpoint.accepted()[0].attributes["outbox_source"].1, "default");
}

#[tokio::test]
async fn a_second_source_is_refused_while_the_outboxs_recorded_source_is_unreachable() {
    let (fleet, _) = Fleet::with_acme().await;
    let proxy = fleet.proxy().await;
    proxy.way(Way::Closed);
    fleet.db.run(&format!("UPDATE public.tenant SET port = {}", proxy.port)).await;
    fleet.db.run("INSERT INTO public.tenant VALUES ('twin', 'acme')").await;
    let output = fleet.outbox("relay --until-drained --source twin", 3).await;
    assert!(output.contains("has recorded the source acme"), "{output}");
}

#[tokio::test]
async fn a_running_relay_stops_sending_when_its_outbox_is_assigned_to_another_source() {
    let (fleet, _) = Fleet::with_acme().await;
    let mut command = for_sources("outbox", &fleet.db.url(), &fleet.endpoint, None);
    command.args(["relay", "--source", "acme"]);
    let relay = Process::start(command);
    eventually("the start", async || relay.logged("relay started")).await;
    fleet.list(&[("globex", &fleet.db, "acme")]).await;
    fleet.drain("globex").await;
    let is_refused = async || {
        enqueue(&fleet.db, "acme", 1).await;
        relay.output().contains("acme has changed in OUTBOX_SOURCES").then_some(())
    };
    eventually("the refusal", is_refused).await;
    assert!(n_unsent(&fleet.db, "acme").await > 0);
    assert_eq!(fleet.db.value::<Vec<u8>>("SELECT source FROM acme.identity").await, b"globex");
}

#[tokio::test]
async fn sources_that_are_renamed_together_read_the_catalogue_on_one_connection() {
    let fleet = Fleet::unused(&["a", "b", "c", "d"]).await;
    let mut command = for_sources("relay", &fleet.db.url(), &fleet.endpoint, None);
    // A second reader at the same time gets no rows, so its source would be refused.
    command.env(
        "OUTBOX_SOURCES",
        "WITH reader AS MATERIALIZED (SELECT pg_try_advisory_xact_lock(45) AS is_alone, pg_sleep(0.2))
         SELECT name, schema FROM public.tenant, reader WHERE is_alone",
    );
    let relay = Function::start(command).await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    fleet.db.run("UPDATE public.tenant SET name = 'new-' || name").await;
    let report = relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!([&report["sources_visited"], &report["sources_unvisited"]], [4, 0], "{report}");
    assert_eq!(fleet.db.value::<Vec<u8>>("SELECT source FROM d.identity").await, b"new-d");
}
