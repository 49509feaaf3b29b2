//! Invokes the admin function. `Invoke` is the only request, so one permission is enough.

use std::env;
use std::time::Duration;

use aws_sdk_lambda::config::retry::RetryConfig;
use aws_sdk_lambda::config::timeout::TimeoutConfig;
use aws_sdk_lambda::primitives::Blob;
use aws_sdk_lambda::{Client, Config};
use outbox_admin::via::{Envelope, TIME_LIMIT};
use outbox_admin::{Command, FullCommand, FullReply};
use outbox_lambda::{SdkConfig, aws_config_in, sign_in};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::errors::{Failed, WHICH};
use crate::args::Who;
use crate::context::actor;
use crate::exit::Failure;
use crate::output::plain;

/// Lambda's longest timeout, which the template sets for migrations.
const MIGRATION_TIME: Duration = Duration::from_mins(15);

/// Time for a cold start and the network.
const SLACK: Duration = Duration::from_secs(15);

/// The function refuses a longer name.
const MAX_OPERATOR_CHARS: usize = 128;

pub(crate) struct Function {
    /// As the operator gave it.
    pub(super) name: String,
    pub(super) aws: SdkConfig,
    client: Client,
}

/// What a request does. This decides whether it is retried, and how long it may take.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Reads,
    Changes,
    Migrates,
}

impl Function {
    pub(crate) async fn open(name: &str) -> Result<Self, Failure> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:$".contains(c);
        // The value is not shown, because it may be a database URL.
        if name.is_empty() || !name.chars().all(is_allowed) {
            return Err(
                Failure::usage("--via and OUTBOX_VIA take a function's name or ARN").and(WHICH)
            );
        }
        // Any event would start a run of these two.
        if name.split(':').any(|part| part.ends_with("-relay") || part.ends_with("-purge")) {
            return Err(Failure::usage(format!("{name} is not the admin function")).and(WHICH));
        }
        let aws = match name.strip_prefix("arn:").and_then(|arn| arn.split(':').nth(2)) {
            Some(region) if !region.is_empty() => {
                let aws = Box::pin(aws_config_in(region)).await;
                sign_in(&aws).await.map_err(Failure::usage)?;
                aws
            }
            _ => Box::pin(crate::aws::sign_in(Some(&format!("the function {name}")))).await?,
        };
        Ok(Self { name: name.to_owned(), client: Client::new(&aws), aws })
    }

    /// The name, the region, and the account or profile if known. Stacks in different places often share a name.
    pub(super) fn label(&self) -> String {
        let (name, owner) = match self.name.split_once(":function:") {
            Some((prefix, name)) => (name, prefix.rsplit(':').next().map(str::to_owned)),
            // Keys in the environment take precedence over a profile.
            None if env::var_os("AWS_ACCESS_KEY_ID").is_some() => (self.name.as_str(), None),
            None => (self.name.as_str(), env::var("AWS_PROFILE").ok()),
        };
        let region = self.aws.region().map(ToString::to_string);
        let place: Vec<String> = region.into_iter().chain(owner).collect();
        format!("{name} ({})", place.join(", "))
    }

    /// Sends a command, or one step of it.
    pub(super) async fn execute(
        &self,
        command: &FullCommand,
        who: &Who,
    ) -> Result<FullReply, Failure> {
        let effect = match &command.command {
            Command::Status(_) | Command::Doctor(_) | Command::List(_) | Command::Show(_) => {
                Effect::Reads
            }
            Command::Redrive(operation) | Command::Discard(operation) if operation.dry_run => {
                Effect::Reads
            }
            _ => Effect::Changes,
        };
        let envelope = Box::pin(self.invoke(command.to_json(), who, effect)).await?;
        Ok(self.unpack(envelope, effect, |reply| command.read_reply(reply))?)
    }

    /// Sends a request whose reply is a `T`.
    pub(crate) async fn request<T: DeserializeOwned>(
        &self,
        request: Value,
        effect: Effect,
    ) -> Result<T, Failed> {
        let envelope = Box::pin(self.invoke(request, &Who { operator: None }, effect)).await?;
        self.unpack(envelope, effect, |reply| serde_json::from_str(reply))
    }

    async fn invoke(
        &self,
        mut event: Value,
        who: &Who,
        effect: Effect,
    ) -> Result<Envelope, Failed> {
        let operator: String = plain(&actor(who)).chars().take(MAX_OPERATOR_CHARS).collect();
        event["operator"] = operator.into();
        event["via"] = true.into();
        let time = SLACK + if effect == Effect::Migrates { MIGRATION_TIME } else { TIME_LIMIT };
        let timeouts = TimeoutConfig::builder().read_timeout(time).operation_timeout(time);
        let mut config = Config::builder().timeout_config(timeouts.build());
        if effect != Effect::Reads {
            // A request without a reply may still have run.
            config = config.retry_config(RetryConfig::disabled());
        }
        let invoke =
            self.client.invoke().function_name(&self.name).payload(Blob::new(event.to_string()));
        let output = match Box::pin(invoke.customize().config_override(config).send()).await {
            Ok(output) => output,
            Err(error) => return Err(self.not_invoked(&error, effect).await),
        };
        let payload = output.payload().map(Blob::as_ref).unwrap_or_default();
        if output.function_error().is_some() {
            return Err(self.crashed(payload, effect).into());
        }
        let wrong = || Failure::usage(format!("{} is not the admin function", self.name));
        serde_json::from_slice(payload).map_err(|_| wrong().and(WHICH).into())
    }

    fn unpack<T>(
        &self,
        envelope: Envelope,
        effect: Effect,
        read: impl FnOnce(&str) -> serde_json::Result<T>,
    ) -> Result<T, Failed> {
        let mismatch = || self.other_version(&envelope.version);
        match envelope.result {
            // The parser's error is left out, because it may quote a payload.
            Ok(reply) => read(reply.get()).map_err(|_| effect.in_doubt(mismatch()).into()),
            // This program sends only commands that it can read itself.
            Err(refusal) if refusal.message.starts_with("not a command") => Err(mismatch().into()),
            Err(refusal) => Err(refusal.into()),
        }
    }
}
