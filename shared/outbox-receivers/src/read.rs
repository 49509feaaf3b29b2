//! Limits the calls that read receivers, in number and in time.

pub(crate) mod bus;
pub(crate) mod custom_bus;
pub(crate) mod topic;

use std::time::Duration;

use aws_config::retry::RetryConfig;
use aws_config::{Region, SdkConfig};
use aws_sdk_sns::error::ProvideErrorMetadata;
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, timeout_at};

use crate::receiver::Receiver;

/// Each receiver costs a call.
const MAX_RECEIVERS: usize = 500;

/// A page usually has a hundred items, but may be empty.
const MAX_PAGES: usize = 50;

/// These calls have low quotas, which the account's deployments share.
const CALLS_AT_ONCE: usize = 4;

pub(crate) fn config_for(aws: &SdkConfig, region: &str) -> SdkConfig {
    let region = Region::new(region.to_owned());
    aws.to_builder().region(region).retry_config(RetryConfig::standard()).build()
}

fn account_in(arn: &str) -> Option<&str> {
    arn.split(':').nth(4)
}

/// A list, and why it may be incomplete.
pub(crate) struct ListedItems<T> {
    pub(crate) items: Vec<T>,
    pub(crate) gap: Option<String>,
    pub(crate) is_read_to_end: bool,
}

impl<T> ListedItems<T> {
    /// Reads the settings of each item.
    async fn describe<F>(self, describe: impl Fn(T) -> F) -> ListedItems<Receiver>
    where
        F: Future<Output = Receiver>,
    {
        let calls: Vec<_> = self.items.into_iter().map(describe).collect();
        ListedItems {
            items: stream::iter(calls).buffered(CALLS_AT_ONCE).collect().await,
            gap: self.gap,
            is_read_to_end: self.is_read_to_end,
        }
    }
}

/// No call starts or goes on after this time.
#[derive(Clone, Copy)]
pub(crate) struct Deadline(Instant);

impl Deadline {
    pub(crate) fn after(time: Duration) -> Self {
        Self(Instant::now() + time)
    }

    fn time_left(self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }

    /// Makes a call. `action` is its name in IAM. A failure leaves out AWS's text, which may repeat
    /// the request.
    async fn call<T, E: ProvideErrorMetadata>(
        self,
        action: &str,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, String> {
        if self.time_left().is_zero() {
            return Err(format!("no time was left for {action}"));
        }
        let answer = timeout_at(self.0, call).await.map_err(|_| format!("{action} timed out"))?;
        answer.map_err(|error| match error.code() {
            Some(code) => format!("{action} failed: {}", code.escape_debug()),
            None => format!("{action} got no answer; check the network and the AWS credentials"),
        })
    }

    /// Reads a list. `page` takes a page's token, and returns its items and the next token.
    async fn list<T, E, F>(self, action: &str, page: impl Fn(Option<String>) -> F) -> ListedItems<T>
    where
        E: ProvideErrorMetadata,
        F: Future<Output = Result<(Option<Vec<T>>, Option<String>), E>>,
    {
        let (mut items, mut token) = (Vec::new(), None);
        for _ in 0..MAX_PAGES {
            match self.call(action, Box::pin(page(token))).await {
                Ok((more, next)) => {
                    items.extend(more.into_iter().flatten());
                    token = next.filter(|next| !next.is_empty());
                }
                Err(reason) => {
                    return ListedItems { items, gap: Some(reason), is_read_to_end: false };
                }
            }

            if items.len() > MAX_RECEIVERS {
                items.truncate(MAX_RECEIVERS);
                break;
            }
            if token.is_none() {
                return ListedItems { items, gap: None, is_read_to_end: true };
            }
        }

        ListedItems {
            gap: Some(format!("only the first {} receivers were read", items.len())),
            items,
            is_read_to_end: false,
        }
    }
}
