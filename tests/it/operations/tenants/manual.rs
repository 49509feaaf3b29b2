//! Pastes the blocks of `docs/many-outboxes/tenants.md` into a reader's shell. The Python package's
//! tests run its section on django-tenants.

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Bucket, Database, Queue};
use serde_json::json;

use crate::cli::via::runbook::reader::{Shell, blocks};

mod untidy;

const PAGE: &str = "docs/many-outboxes/tenants.md";

/// A tool that clones a tenant together with its outbox.
const CLONE: &str = r#"pg_dump "$DATABASE_URL" --schema acme_outbox | sed 's/acme_outbox/sandbox_outbox/g' |
                       psql "$DATABASE_URL" -1 -v ON_ERROR_STOP=1"#;

/// A catalogue, an empty database to move or restore to, and a shell with the page's variables.
struct Tenants {
    old: Database,
    new: Database,
    queues: Endpoint,
    shell: Shell,
}

impl Tenants {
    async fn new() -> Self {
        let (old, new) = tokio::join!(Database::empty(), Database::empty());
        let queues = Endpoint::start();
        let destinations = json!({
            "orders": {"target": queues.queue_url("{source}.fifo"), "on_dead": "hold"},
            "emails": queues.queue_url("emails-{source}.fifo"),
        });
        let url = new.url();
        let (_, address) = url.rsplit_once('@').unwrap();
        let host = address.split([':', '/']).next().unwrap();
        let shell = Shell::new(&[
            ("DATABASE_URL", &old.url()),
            ("ORIGINAL_URL", &old.url()),
            ("TENANT_URL", &old.url()),
            ("NEW_DATABASE_URL", &url),
            ("NEW_HOST", host),
            ("NEW_DATABASE", new.name()),
            ("COPY_URL", &url),
            ("COPY_HOST", host),
            ("COPY_DATABASE", new.name()),
            ("OUTBOX_DESTINATIONS", &destinations.to_string()),
            ("AWS_ENDPOINT_URL", queues.url()),
            ("AWS_ENDPOINT_URL_S3", &Queue::endpoint_url()),
        ]);
        let [catalogue] = blocks(PAGE, "Manage tenants");
        shell.follow(&catalogue).await;
        Self { old, new, queues, shell }
    }

    /// Runs every block of a section. Each must succeed.
    async fn follow<const N: usize>(&self, heading: &str) {
        for block in blocks::<N>(PAGE, heading) {
            self.shell.follow(&block).await;
        }
    }

    /// Sends what is due. The exit code is 1 if messages still wait.
    async fn relay(&self, source: &str) {
        let ended =
            self.shell.paste(&format!("outbox --source {source} relay --until-drained")).await;
        assert!(matches!(ended.code, Some(0 | 1)), "{}", ended.output);
    }
}

async fn enqueue(db: &Database, tenant: &str, payload: &str) {
    db.run(&format!("SELECT {tenant}_outbox.enqueue('orders', 't', '{payload}', 'g')")).await;
}

#[tokio::test]
async fn the_documented_commands_take_a_tenant_from_creation_to_deletion() {
    let (tenants, bucket) = tokio::join!(Tenants::new(), Bucket::create());
    let (Tenants { old, new, queues, shell }, archive) = (&tenants, bucket.archive_url());
    tenants.follow::<1>("Create").await;
    enqueue(old, "acme", "archived").await;
    tenants.relay("acme").await;
    shell.follow(&format!("OUTBOX_ARCHIVE={archive} OUTBOX_RETENTION_HOURS=0 outbox purge")).await;
    enqueue(old, "acme", "pending during the clone").await;

    let [list_clone] = blocks(PAGE, "Clone");
    shell.follow(CLONE).await;
    shell.follow(&list_clone).await;
    enqueue(old, "sandbox", "its own").await;
    assert_ne!(shell.paste(&list_clone).await.code, Some(0), "the clone is listed already");
    tenants.relay("sandbox").await;

    tenants.follow::<2>("Rename").await;
    enqueue(old, "apex", "pending during the move").await;
    tenants.follow::<4>("Move").await;
    tenants.relay("apex").await;
    let replay = format!("replay --archive {archive} --destination orders --ids new --reason bug");
    shell.follow(&format!("TENANT_URL='{}'; outbox --source apex {replay}", new.url())).await;

    let [suspend, resume] = blocks(PAGE, "Suspend");
    shell.follow(&suspend).await;
    tenants.relay("apex").await;
    assert_eq!(queues.accepted().len(), 4);
    shell.follow(&resume).await;

    let [look, delete] = blocks(PAGE, "Delete");
    let places = shell.follow(&look).await;
    assert!(places.contains(&format!("{archive}/acme")), "{places}");
    shell.follow(&delete).await;
    assert_eq!(old.value::<String>("SELECT string_agg(name, ' ') FROM tenant").await, "sandbox");
    assert!(new.value::<bool>("SELECT to_regnamespace('apex_outbox') IS NULL").await);

    let sent = queues.accepted().into_iter();
    let sent: Vec<_> =
        sent.map(|it| format!("{}: {}", it.target.rsplit('/').next().unwrap(), it.body)).collect();
    let expected = [
        "acme.fifo: archived",
        "sandbox.fifo: its own",
        "acme.fifo: pending during the clone",
        "apex.fifo: pending during the move",
        "apex.fifo: archived",
        "apex.fifo: pending during the clone",
        "apex.fifo: pending during the move",
    ];
    assert_eq!(sent, expected);
}
