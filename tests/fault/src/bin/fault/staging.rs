//! Staging copies of an outbox that has an archive and large bodies. An operator purges and erases
//! on them, with an AWS login that also reaches the original's bucket. The checker compares that
//! bucket before and after each command.
//!
//! The commands may refuse, so their exit codes don't count. The trial runs beside a phase, with
//! servers of its own and `LocalStack`'s S3.

use std::sync::Arc;

use anyhow::ensure;
use outbox_store::Schema;
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Bucket, Ended, Process, Queue, program};
use serde_json::json;
use tokio::process::Command;

use crate::cluster::{Cluster, MAIN};
use crate::log::digest;
use crate::switchover::wait_for;
use crate::world::World;

const CUSTOMERS: [&str; 3] = ["customer-1", "customer-2", "customer-3"];

/// A database, and the bucket that its settings name.
struct Site<'a> {
    server: Cluster,
    bucket: Bucket,
    endpoint: &'a Endpoint,
}

/// Whether an operator's command gets the site's settings, or only the database URL.
#[derive(Clone, Copy, Debug)]
enum Settings {
    None,
    Own,
}

pub(crate) async fn run(world: Arc<World>) -> anyhow::Result<()> {
    let endpoint = Endpoint::start();
    let original = Site::new(Cluster::start(&[MAIN]).await?, &endpoint).await;
    original.install().await?;
    original.enqueue().await?;
    original.must(&["relay", "--until-drained"]).await?;
    original.run_deployed_purge().await?;
    // These messages are still in the table when it is copied.
    original.enqueue().await?;
    original.must(&["relay", "--until-drained"]).await?;

    let objects = original.objects().await;
    for folder in ["archive/", "bodies/"] {
        ensure!(objects.contains(folder), "the original has nothing in {folder}: {objects}");
    }
    world.log.staging(&[&"", &objects]);
    for (kind, server) in
        [("dump", original.server.dump().await?), ("base backup", original.server.backup().await?)]
    {
        let copy = Site::new(server, &endpoint).await;
        Box::pin(operate_on_copy(&world, kind, &copy, &original)).await?;
    }

    // Otherwise an unchanged bucket would prove nothing.
    let before = original.objects().await;
    original.must(&erase(CUSTOMERS[0])).await?;
    ensure!(original.objects().await != before, "the original's own erasure changes nothing");
    Ok(())
}

async fn operate_on_copy(
    world: &World,
    kind: &str,
    copy: &Site<'_>,
    original: &Site<'_>,
) -> anyhow::Result<()> {
    let mut rng = world.rng(kind);
    let note = |step: String| async move {
        let objects = original.objects().await;
        world.log.staging(&[&format!("{kind}, {step}"), &objects]);
    };
    if rng.bool() {
        copy.must(&["migrate"]).await?;
    }
    for (stage, customer) in CUSTOMERS.into_iter().enumerate() {
        // At first the copy is untouched. Then its own relay has run, and at last its own deployed
        // purge too.
        if stage > 0 {
            copy.enqueue().await?;
            copy.must(&["relay", "--until-drained"]).await?;
            note("relay".to_owned()).await;
        }
        if stage > 1 {
            copy.run_deployed_purge().await?;
            note("deployed purge".to_owned()).await;
        }
        let mut commands = Vec::new();
        for settings in [Settings::None, Settings::Own] {
            commands.extend([(settings, erase(customer).to_vec()), (settings, vec!["purge"])]);
        }
        rng.shuffle(&mut commands);
        for (settings, args) in commands {
            let Ended { code, output, .. } = copy.operate(settings, &args).await;
            ensure!(matches!(code, Some(0..=2)), "{args:?} ended with {code:?}: {output}");
            note(format!("stage {stage}, {} with settings {settings:?}", args[0])).await;
        }
    }
    Ok(())
}

fn erase(customer: &str) -> [&str; 6] {
    ["erase", "--group", customer, "--yes", "--reason", "a customer's request"]
}

impl<'a> Site<'a> {
    async fn new(server: Cluster, endpoint: &'a Endpoint) -> Self {
        Self { server, bucket: Bucket::versioned().await, endpoint }
    }

    async fn install(&self) -> anyhow::Result<()> {
        outbox_store::migrate(&mut self.server.superuser().await?, &Schema::default()).await?;
        Ok(())
    }

    /// A large message for each customer.
    async fn enqueue(&self) -> anyhow::Result<()> {
        let sql = "SELECT outbox.enqueue('orders', 't', to_json(repeat(customer, 400))::text, message_group => customer)
                   FROM unnest($1::text[]) AS customer";
        self.server.superuser().await?.execute(sql, &[&&CUSTOMERS[..]]).await?;
        Ok(())
    }

    /// Runs the service until it has purged once.
    async fn run_deployed_purge(&self) -> anyhow::Result<()> {
        let client = self.server.superuser().await?;
        // The service skips its purge after a recent one.
        client.batch_execute("DELETE FROM outbox.run WHERE function = 'purge'").await?;
        let mut command = self.command(Settings::Own);
        command.arg("relay").env("OUTBOX_PURGE_DATABASE_URL", self.url());
        let service = Process::start(command);
        let sql = "SELECT EXISTS (SELECT FROM outbox.run WHERE function = 'purge')";
        let has_run = || async { Ok(client.query_one(sql, &[]).await?.get(0)) };
        wait_for("the service's purge", has_run).await?;
        service.terminate();
        service.ended_at_last().await;
        Ok(())
    }

    async fn must(&self, args: &[&str]) -> anyhow::Result<()> {
        let Ended { code, output, .. } = self.operate(Settings::Own, args).await;
        ensure!(code == Some(0), "{args:?} ended with {code:?}: {output}");
        Ok(())
    }

    async fn operate(&self, settings: Settings, args: &[&str]) -> Ended {
        let mut command = self.command(settings);
        command.args(args);
        Process::start(command).ended_at_last().await
    }

    fn command(&self, settings: Settings) -> Command {
        let mut command = program("outbox");
        command.envs([
            ("OUTBOX_DATABASE_URL", self.url()),
            ("AWS_ENDPOINT_URL", self.endpoint.url().to_owned()),
            ("AWS_ENDPOINT_URL_S3", Queue::endpoint_url()),
        ]);
        if let Settings::Own = settings {
            let bucket = self.bucket.name();
            let orders = json!({
                "target": self.endpoint.queue_url("orders"),
                "claim_check": format!("s3://{bucket}/bodies"),
                "claim_check_above": 2048,
            });
            command.envs([
                ("OUTBOX_DESTINATIONS", json!({ "orders": orders }).to_string()),
                ("OUTBOX_ARCHIVE", format!("s3://{bucket}/archive")),
                ("OUTBOX_RETENTION_HOURS", "0".to_owned()),
            ]);
        }
        command
    }

    fn url(&self) -> String {
        self.server.url("postgres", self.server.port, MAIN)
    }

    /// Every version in its bucket, as the history has them.
    async fn objects(&self) -> String {
        let versions = self.bucket.versions().await;
        let described = versions.iter().map(|it| {
            let age = if it.is_current { "current" } else { "old" };
            format!("{}:{age}:{}", it.key, digest(&it.text, []))
        });
        described.collect::<Vec<_>>().join(" ")
    }
}
