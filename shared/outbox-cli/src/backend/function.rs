//! Invokes the admin function. `Invoke` is the only request, so one permission is enough.

use std::cell::RefCell;
use std::env;
use std::time::{Duration, Instant};

use aws_sdk_lambda::config::Builder;
use aws_sdk_lambda::config::retry::RetryConfig;
use aws_sdk_lambda::config::timeout::TimeoutConfig;
use aws_sdk_lambda::error::SdkError;
use aws_sdk_lambda::operation::invoke::InvokeError;
use aws_sdk_lambda::primitives::Blob;
use aws_sdk_lambda::{Client, Config};
use aws_smithy_http_client::pool::{self, ConnectionPool, DriverSpawner, Partition, PartitionId};
use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::Provider;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use outbox_ops::via::{Envelope, READ_ONLY, TIME_LIMIT, check_alias};
use outbox_ops::{Effect, Event, Failure, Reply, Request};
use outbox_runtime::advice::scope;
use outbox_runtime::{SdkConfig, aws_config_in, sign_in};
use serde_json::Value;

use super::Backend;
use super::errors::{WHICH, cause, crashed, in_doubt, is_not_ready, not_invoked};
use crate::output::plain;
use crate::wake::warn;

/// Lambda's longest timeout, which the template sets for migrations.
const MIGRATION_TIME: Duration = Duration::from_mins(15);

/// Time for a cold start and the network.
const SLACK: Duration = Duration::from_secs(15);

/// How long to wait for a function that Lambda has made inactive. It usually needs a minute or two.
const ACTIVATION_TIME: Duration = Duration::from_mins(5);

const ACTIVATION_POLL: Duration = Duration::from_secs(2);

/// A NAT gateway drops a connection after 350 idle seconds, and a migration's reply with it.
const KEEPALIVE: Duration = Duration::from_secs(30);

const OUR_VERSION: &str = env!("CARGO_PKG_VERSION");

#[derive(Clone)]
pub(crate) struct AdminFunction {
    /// As the operator gave it.
    name: String,
    /// The source that its events name.
    pub(super) source: Option<String>,
    aws: SdkConfig,
    client: Client,
    /// The version in its latest reply.
    version: RefCell<String>,
}

impl AdminFunction {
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
            _ => {
                Box::pin(outbox_runtime::aws_access::sign_in(Some(&format!("the function {name}"))))
                    .await?
            }
        };

        Ok(Self {
            name: name.to_owned(),
            source: None,
            client: Client::from_conf(Builder::from(&aws).http_client(kept_alive()).build()),
            aws,
            version: RefCell::default(),
        })
    }

    /// A backend for that source, or without one. It shares this one's connections.
    pub(crate) fn on_source(&self, source: Option<&str>) -> Backend {
        Backend::Function(Box::new(Self { source: source.map(str::to_owned), ..self.clone() }))
    }

    /// The name, the region, and the account or profile if known. Stacks in different places often
    /// share a name.
    pub(crate) fn label(&self) -> String {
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

    pub(super) fn is_read_only(&self) -> bool {
        self.name.ends_with(READ_ONLY)
    }

    /// Sends a request, or one step of it.
    pub(super) async fn send(&self, request: &Request, actor: &str) -> Result<Reply, Failure> {
        // The function checks this too. Checking here saves the invocation.
        check_alias(&self.name, request)?;
        let mut event = Event::via(request, &plain(actor));
        if let Some(source) = &self.source {
            event["source"] = source.as_str().into();
        }
        if let Some(function) = scope::via() {
            event["suggest_via"] = function.into();
        }
        let Envelope { version, result, .. } = self.invoke(&event, request.effect()).await?;
        self.version.replace(version);
        match result {
            Ok(reply) => Ok(reply.into()),
            Err(failure) if failure.is_unreadable => Err(self.mismatch()),
            Err(failure) => Err(failure),
        }
    }

    /// The failure for a reply that doesn't have the form of this release.
    pub(super) fn unreadable_reply(&self, effect: Effect) -> Failure {
        in_doubt(self.mismatch(), effect)
    }

    fn mismatch(&self) -> Failure {
        Failure::usage(format!(
            "the admin function {} (version {}) does not match this program (version \
             {OUR_VERSION}): use the same release for both",
            self.name,
            plain(&self.version.borrow()),
        ))
    }

    async fn invoke(&self, event: &Value, effect: Effect) -> Result<Envelope, Failure> {
        let time = SLACK + if effect == Effect::Migrates { MIGRATION_TIME } else { TIME_LIMIT };
        let timeouts = TimeoutConfig::builder().read_timeout(time).operation_timeout(time);
        let mut config = Config::builder().timeout_config(timeouts.build());
        if effect != Effect::Reads {
            // A request without a reply may still have run.
            config = config.retry_config(RetryConfig::disabled());
        }
        let invoke =
            self.client.invoke().function_name(&self.name).payload(Blob::new(event.to_string()));

        let mut waiting_since = None;
        let output = loop {
            let send = invoke.clone().customize().config_override(config.clone()).send();
            match Box::pin(send).await {
                Ok(output) => break output,
                // The function has not run, so a change may be sent again too.
                Err(error) if is_not_ready(&error) && self.waits(&mut waiting_since, &error) => {
                    tokio::time::sleep(ACTIVATION_POLL).await;
                }
                Err(error) => return Err(not_invoked(&self.name, &self.aws, &error, effect).await),
            }
        };

        let payload = output.payload().map_or_default(Blob::as_ref);
        if output.function_error().is_some() {
            return Err(crashed(&self.name, payload, effect));
        }
        let wrong = || Failure::usage(format!("{} is not the admin function", self.name));
        serde_json::from_slice(payload).map_err(|_| wrong().and(WHICH))
    }

    /// Whether to keep waiting for a function that is not ready. The first call says why the
    /// command takes so long.
    fn waits(&self, since: &mut Option<Instant>, error: &SdkError<InvokeError>) -> bool {
        let since = since.get_or_insert_with(|| {
            warn(Some(&format!(
                "waiting up to {} minutes for Lambda to activate {} ({})",
                ACTIVATION_TIME.as_secs() / 60,
                self.name,
                cause(error)
            )));
            Instant::now()
        });
        since.elapsed() < ACTIVATION_TIME
    }
}

/// The SDK's default client sends no TCP keep-alives. This one has the same TLS and proxy settings.
fn kept_alive() -> pool::Client {
    let id = PartitionId::from_index(0);
    let spawner = DriverSpawner::from_fn(|driver| drop(tokio::spawn(driver)));
    let pool = ConnectionPool::builder()
        .tcp_keepalive(KEEPALIVE)
        .proxy_config(ProxyConfig::from_env())
        .partitions([Partition::new(id, spawner)])
        .tls_provider(Provider::Rustls(CryptoMode::AwsLc))
        .build_https()
        .expect("one partition is a valid pool");
    pool::Client::from_partition(&pool, id).expect("the pool has that partition")
}
