//! An outbox's identity: its id, the source that it belongs to, and the S3 locations that hold its
//! data.
//!
//! A *source* is one of many outboxes that a relay serves. A *visit* serves one source.

mod copies;
mod duplicate_sources;
mod paused_copies;
mod s3_locations;

use outbox_tests::endpoint::Endpoint;
use outbox_tests::proxy::Proxy;
use outbox_tests::{Database, Function, Process, eventually};
use serde_json::json;
use url::Url;
use uuid::Uuid;

use crate::function::MINUTE;
use crate::function::sources::{add_tenant, enqueue, for_sources, n_unsent, tenants};

const ARCHIVE: &str = "s3://my-bucket/archive/acme";

/// A database with a catalogue of tenants, and the endpoint that their relays send to.
struct Fleet {
    db: Database,
    endpoint: Endpoint,
}

/// An outbox's `identity_history`. The `unsure_` fields are inherited, and may belong to the outbox
/// that it was copied from.
#[derive(Debug, PartialEq, Eq)]
struct Past {
    id: Uuid,
    archives: Vec<String>,
    unsure_ids: Vec<Uuid>,
    unsure_archives: Vec<String>,
}

impl Fleet {
    async fn unused(names: &[&str]) -> Self {
        Self { db: tenants(names).await, endpoint: Endpoint::start() }
    }

    /// A fleet with the source `acme`, which has recorded an id and an archive.
    async fn with_acme() -> (Self, Past) {
        let fleet = Self::unused(&["acme"]).await;
        fleet.drain("acme").await;
        fleet.db.run(&format!("SELECT acme.record_place('archive', '{ARCHIVE}')")).await;
        let acme = past(&fleet.db, "acme").await;
        (fleet, acme)
    }

    /// Replaces the catalogue's sources. Each is a name, a database and a schema.
    async fn list(&self, sources: &[(&str, &Database, &str)]) {
        self.db.run("DELETE FROM public.tenant").await;
        for (name, db, schema) in sources {
            let sql = "INSERT INTO public.tenant (name, database, schema) VALUES ($1, $2, $3)";
            self.db.client.execute(sql, &[name, &db.name(), schema]).await.unwrap();
        }
    }

    /// Runs the program, expects that exit code, and returns the output on one line.
    async fn outbox(&self, args: &str, code: i32) -> String {
        self.outbox_as(&self.db.url(), args, code).await
    }

    async fn outbox_as(&self, url: &str, args: &str, code: i32) -> String {
        let mut command = for_sources("outbox", url, &self.endpoint, None);
        command.args(args.split(' '));
        let ended = Process::start(command).ended().await;
        assert_eq!(ended.code, Some(code), "{args}: {}", ended.output);
        ended.output.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    async fn drain(&self, source: &str) {
        let url = self.db.url_as("outbox_relay").await;
        self.outbox_as(&url, &format!("relay --until-drained --source {source}"), 0).await;
    }

    async fn function(&self, name: &str, role: &str) -> Function {
        Function::start(for_sources(name, &self.db.url_as(role).await, &self.endpoint, None)).await
    }

    /// A second address of the server.
    async fn proxy(&self) -> Proxy {
        Proxy::to(format!("127.0.0.1:{}", Url::parse(&self.db.url()).unwrap().port().unwrap()))
            .await
    }
}

impl Past {
    #[track_caller]
    fn assert_is_unsure_copy_of(&self, original: &Self) {
        assert!(self.id != original.id && self.archives.is_empty(), "{self:?}");
        assert_eq!(self.unsure_ids, [original.id]);
        assert_eq!(self.unsure_archives, original.archives);
    }

    #[track_caller]
    fn assert_has_nothing_of(&self, original: &Self) {
        assert_ne!(self.id, original.id);
        assert_eq!(
            self.archives.len() + self.unsure_ids.len() + self.unsure_archives.len(),
            0,
            "{self:?}"
        );
    }
}

async fn past(db: &Database, schema: &str) -> Past {
    let sql =
        format!("SELECT id, archives, unsure_ids, unsure_archives FROM {schema}.identity_history");
    let row = db.client.query_one(&sql, &[]).await.unwrap();
    Past {
        id: row.get(0),
        archives: row.get(1),
        unsure_ids: row.get(2),
        unsure_archives: row.get(3),
    }
}

/// The *history* is the outbox's id and the S3 locations of its archives.
#[tokio::test]
async fn a_renamed_source_keeps_its_history_and_a_new_source_with_its_old_name_inherits_none() {
    let (fleet, acme) = Fleet::with_acme().await;
    fleet.db.run("ALTER SCHEMA acme RENAME TO globex").await;
    fleet.list(&[("globex", &fleet.db, "globex")]).await;
    add_tenant(&fleet.db, "acme").await;
    fleet.drain("acme").await;
    fleet.outbox("migrate --source globex", 0).await;
    assert_eq!(past(&fleet.db, "globex").await, acme);
    assert_eq!(fleet.db.value::<Vec<u8>>("SELECT source FROM globex.identity").await, b"globex");
    past(&fleet.db, "acme").await.assert_has_nothing_of(&acme);
}

#[tokio::test]
async fn migrate_reports_a_new_name_of_one_source_but_not_its_first_name() {
    let fleet = Fleet::unused(&["acme"]).await;
    assert_eq!(fleet.outbox("migrate --source acme", 0).await, "up to date");
    fleet.list(&[("apex", &fleet.db, "acme")]).await;
    let output = fleet.outbox("migrate --source apex", 0).await;
    assert!(output.ends_with("renamed: the outbox of acme now belongs to apex"), "{output}");
}

/// Each outbox keeps its own history.
#[tokio::test]
async fn two_sources_that_swap_names_are_refused_until_they_are_renamed_through_a_spare_name() {
    let (fleet, acme) = Fleet::with_acme().await;
    add_tenant(&fleet.db, "globex").await;
    let relay = fleet.function("relay", "outbox_relay").await;
    relay.invoke(&json!({}), MINUTE).await.unwrap();
    let globex = past(&fleet.db, "globex").await;
    fleet.list(&[("acme", &fleet.db, "globex"), ("globex", &fleet.db, "acme")]).await;
    enqueue(&fleet.db, "acme", 1).await;
    assert!(relay.invoke(&json!({}), MINUTE).await.is_err());
    for args in ["migrate", "migrate --source acme", "migrate --check", "status --source acme"] {
        let output = fleet.outbox(args, 1).await;
        assert!(output.contains("through a spare name") && !output.contains("renamed"), "{output}");
    }
    assert!(relay.invoke(&json!({}), MINUTE).await.is_err());
    assert_eq!(n_unsent(&fleet.db, "acme").await, 1);

    // Each step has the names for the schemas `acme` and `globex`.
    for (first, second, change) in [
        ("spare", "globex", "of acme now belongs to spare"),
        ("spare", "acme", "of globex now belongs to acme"),
        ("globex", "acme", "of spare now belongs to globex"),
    ] {
        fleet.list(&[(first, &fleet.db, "acme"), (second, &fleet.db, "globex")]).await;
        let output = fleet.outbox("migrate", 0).await;
        assert!(output.contains(change), "{output}");
    }
    assert!(!fleet.outbox("migrate", 0).await.contains("renamed"));
    let report = relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!([&report["dispatched"], &report["sources_unvisited"]], [1, 0]);
    assert_eq!(fleet.endpoint.accepted()[0].attributes["outbox_source"].1, "globex");
    assert_eq!([past(&fleet.db, "acme").await, past(&fleet.db, "globex").await], [acme, globex]);
}

/// The outbox's identity is already recorded. The relay runs `check_version` once, and none of the
/// separate queries that read or record an identity.
#[tokio::test]
async fn a_visit_to_a_known_outbox_checks_its_schema_version_and_identity_in_one_query() {
    let (fleet, _) = Fleet::with_acme().await;
    let proxy = fleet.proxy().await;
    fleet.db.run(&format!("UPDATE public.tenant SET port = {}", proxy.port)).await;
    let relay = fleet.function("relay", "outbox_relay").await;
    proxy.record();
    for n_messages in [0, 1] {
        // Retry, because a visit that stalls for seconds checks the version a second time.
        let visit = async || {
            enqueue(&fleet.db, "acme", n_messages).await;
            let n_earlier = proxy.steps().len();
            relay.invoke(&json!({}), MINUTE).await.unwrap();
            let steps = proxy.steps().split_off(n_earlier);
            (steps.iter().filter(|it| *it == "check_version").count() == 1).then_some(())
        };
        eventually("a visit with one check", visit).await;
    }
    assert_eq!(n_unsent(&fleet.db, "acme").await, 0);
    let rare = "schema_version sighting former_home identity_history record_identity record_place";
    let steps = proxy.steps();
    assert!(rare.split(' ').all(|name| steps.iter().all(|step| step != name)), "{steps:?}");
}
