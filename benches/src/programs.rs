//! The project's own programs, run as a user runs them.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use anyhow::Context;
use serde_json::json;
use tokio::process::{Child, Command};

use crate::endpoint::Endpoint;
use crate::load::DESTINATION;

/// The programs of one build, set up for a database and a queue. All other settings are the
/// defaults.
pub(crate) struct Programs {
    /// The checkout of an earlier commit, if the programs are not this build's.
    checkout: Option<PathBuf>,
    settings: Vec<(&'static str, String)>,
}

impl Programs {
    pub(crate) fn new(database_url: &str, endpoint: &Endpoint, queue_url: &str) -> Self {
        let settings = vec![
            ("AWS_REGION", "us-east-1".to_owned()),
            ("AWS_ACCESS_KEY_ID", "bench".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "bench".to_owned()),
            ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
            ("AWS_ENDPOINT_URL", endpoint.url.clone()),
            ("OUTBOX_DATABASE_URL", format!("{database_url}?sslmode=disable")),
            ("OUTBOX_DESTINATIONS", json!({ DESTINATION: queue_url }).to_string()),
        ];
        Self { checkout: None, settings }
    }

    pub(crate) fn with(mut self, setting: &'static str, value: &str) -> Self {
        self.settings.push((setting, value.to_owned()));
        self
    }

    pub(crate) fn of_checkout(self, checkout: Option<&Path>) -> Self {
        Self { checkout: checkout.map(Path::to_owned), ..self }
    }

    pub(crate) fn command(&self, name: &str) -> anyhow::Result<Command> {
        let program = match &self.checkout {
            Some(checkout) => checkout.join("target/release").join(name),
            None => sibling_program(name)?,
        };
        anyhow::ensure!(program.exists(), "{} is not built: run make bench", program.display());
        let mut command = Command::new(program);
        command.env_clear().envs(self.settings.clone()).kill_on_drop(true);
        Ok(command)
    }

    /// The program in the relay function's zip.
    pub(crate) fn shipped_relay(&self) -> anyhow::Result<Command> {
        self.command("../lambda/relay/bootstrap")
    }

    /// Runs a command of `outbox` to its end.
    pub(crate) async fn outbox(&self, args: &[&str]) -> anyhow::Result<Output> {
        Ok(self.command("outbox")?.args(args).stdin(Stdio::null()).output().await?)
    }

    /// The same for a command that must succeed.
    pub(crate) async fn must(&self, args: &[&str]) -> anyhow::Result<()> {
        let Output { status, stderr, .. } = self.outbox(args).await?;
        anyhow::ensure!(status.success(), "{args:?}: {}", String::from_utf8_lossy(&stderr));
        Ok(())
    }

    /// Starts `outbox relay`. Its warnings go to the terminal.
    pub(crate) fn service(&self) -> anyhow::Result<Service> {
        let mut command = self.command("outbox")?;
        command.arg("relay").env("OUTBOX_LOG_LEVEL", "warn").stdin(Stdio::null());
        Ok(Service(command.spawn()?))
    }
}

/// A running `outbox relay`. It is killed when dropped.
pub(crate) struct Service(Child);

impl Service {
    pub(crate) fn id(&self) -> anyhow::Result<String> {
        Ok(self.0.id().context("the relay has ended")?.to_string())
    }

    /// Lets it finish its requests. Fails if it had already ended with an error.
    pub(crate) async fn stop(mut self) -> anyhow::Result<()> {
        Command::new("kill").args(["-s", "TERM", &self.id()?]).status().await?;
        let status = self.0.wait().await?;
        anyhow::ensure!(status.success(), "outbox relay ended with {status}");
        Ok(())
    }
}

/// A program of this build.
pub(crate) fn sibling_program(name: &str) -> anyhow::Result<PathBuf> {
    let this = std::env::current_exe()?;
    Ok(this.parent().context("this program has no folder")?.join(name))
}
