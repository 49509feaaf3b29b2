//! The tenants with their databases, their bucket and their queues, and the program that serves
//! them.

use std::collections::BTreeSet;

use fastrand::Rng;
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{Bucket, Database, Process, Queue};
use serde_json::{Value, json};
use tokio::process::Command;

use super::model::{ARCHIVE, Model, Stored};
use crate::cli::command;

pub(super) struct World {
    pub(super) rng: Rng,
    pub(super) tenants: Vec<Tenant>,
    /// The names that tenants had before they were renamed or deleted.
    pub(super) free_names: Vec<String>,
    /// The objects of deleted tenants, which must stay unchanged.
    pub(super) left_behind: Vec<Stored>,
    pub(super) databases: Vec<Database>,
    pub(super) bucket: Bucket,
    pub(super) queues: Endpoint,
    /// The hard cases that have occurred.
    pub(super) cases: BTreeSet<&'static str>,
    relay_url: String,
    admin_url: String,
    last_number: u32,
}

pub(super) struct Tenant {
    pub(super) name: String,
    /// An index of [`World::databases`].
    pub(super) database: usize,
    pub(super) schema: String,
    pub(super) model: Model,
}

impl World {
    pub(super) async fn new(rng: Rng) -> Self {
        // The main database's own outbox is unused. It only provides the roles.
        let (main, bucket) = tokio::join!(Database::fresh(), Bucket::versioned());
        let queues = Endpoint::start();
        queues.answer_always(|request| {
            let refused =
                request.entries.iter().filter(|it| it.attribute("message_type") == "Refused");
            Answer::fail(refused.map(|it| it.id.as_str()), "InvalidMessageContents")
        });
        Self {
            rng,
            tenants: Vec::new(),
            free_names: Vec::new(),
            left_behind: Vec::new(),
            relay_url: main.url_as("outbox_relay").await,
            admin_url: main.url_as("outbox_admin").await,
            databases: vec![main],
            bucket,
            queues,
            cases: BTreeSet::new(),
            last_number: 0,
        }
    }

    pub(super) fn new_number(&mut self) -> u32 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn database_of(&self, tenant: usize) -> &Database {
        &self.databases[self.tenants[tenant].database]
    }

    pub(super) fn sources(&self) -> Value {
        let source = |it: &Tenant| json!({"name": it.name, "database": self.databases[it.database].name(), "schema": it.schema});
        self.tenants.iter().map(source).collect()
    }

    pub(super) fn address(&self, place: &str) -> String {
        format!("s3://{}/{place}", self.bucket.name())
    }

    /// The program with the login that the verb needs. Only the purge gets the archive's location.
    pub(super) fn command(&self, args: &str) -> Command {
        let args: Vec<_> = args.split(' ').collect();
        let mut command = match args[0] {
            "migrate" => command(&self.databases[0].url(), &args),
            "relay" => command(&self.relay_url, &args),
            _ => command(&self.admin_url, &args),
        };
        if args[0] == "purge" {
            command.env("OUTBOX_ARCHIVE", self.address(ARCHIVE)).env("OUTBOX_RETENTION_HOURS", "0");
        }
        command.env("OUTBOX_SOURCES", self.sources().to_string());
        command.env("AWS_ENDPOINT_URL", self.queues.url());
        command.env("AWS_ENDPOINT_URL_S3", Queue::endpoint_url());
        command
    }

    /// Runs a command for one tenant. It must exit with that code.
    pub(super) async fn outbox(&self, tenant: usize, args: &str, code: i32) {
        let args = format!("{args} --source {}", self.tenants[tenant].name);
        let ended = Process::start(self.command(&args)).ended().await;
        assert_eq!(ended.code, Some(code), "{args}: {}", ended.output);
    }
}
