//! The publisher for SQS, SNS and event buses. It picks the service and the region, and sets the
//! time limits.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aws_config::SdkConfig;
use aws_config::retry::RetryConfig;
use aws_config::stalled_stream_protection::StalledStreamProtectionConfig;
use aws_config::timeout::TimeoutConfig;
use futures_util::{StreamExt, stream};
use outbox::{ClaimCheck, Destination, Entry, Failure, Outcome, StoredBody, Target};
use outbox_s3::{CONNECT_TIMEOUT, MAX_ATTEMPTS, Objects};
use tracing::Instrument;

use crate::bus::Buses;
use crate::echo::{code_without, without_echoes};
use crate::request_error::RequestError;
use crate::retries::{NoteRetries, note_retry};
use crate::run_trace::WithoutRunTrace;
use crate::{
    Lifecycle, Properties, Publish, address, custom_bus, inspect, send_permission, sns, span, sqs,
    store,
};

/// Time for one attempt. A batch is answered in tens of milliseconds, and a megabyte on a slow link
/// within seconds.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// The time for all attempts of one call. `publish` makes one call, and at worst resends each entry
/// in a call of its own. So it ends within 50 seconds, under half the default lease of 120.
///
/// The first lookup of a bus adds one call. Resending entries of one group, or more than ten, can
/// take longer. The engine stops waiting before the lease ends.
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

/// How many entries of a refused request are resent at once. A hundred for each request in flight
/// would need more connections than a function may open.
const RESENT_AT_ONCE: usize = 10;

/// The configuration for that SDK's client. The SDKs' builders share no trait.
macro_rules! configured {
    ($sdk:ident, $config:expr) => {
        $sdk::config::Builder::from($config)
            .retry_config(RetryConfig::standard().with_max_attempts(MAX_ATTEMPTS))
            .timeout_config(timeouts())
            // It costs CPU for each request, and `ATTEMPT_TIMEOUT` ends a stalled one anyway.
            .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
            .interceptor(NoteRetries)
            .interceptor(WithoutRunTrace)
            .build()
    };
}

fn timeouts() -> TimeoutConfig {
    TimeoutConfig::builder()
        .connect_timeout(CONNECT_TIMEOUT)
        .operation_attempt_timeout(ATTEMPT_TIMEOUT)
        .operation_timeout(CALL_TIMEOUT)
        .build()
}

/// The clients for both kinds of bus. Each is built on first use, so that a relay without such a
/// bus starts no slower.
#[derive(Debug)]
struct LazyBuses {
    config: SdkConfig,
    classic: OnceLock<Buses>,
    custom: OnceLock<aws_sdk_eventbridgev2::Client>,
}

impl LazyBuses {
    fn new(config: &SdkConfig) -> Self {
        Self { config: config.clone(), classic: OnceLock::new(), custom: OnceLock::new() }
    }

    fn classic(&self) -> &Buses {
        self.classic.get_or_init(|| Buses::new(configured!(aws_sdk_eventbridge, &self.config)))
    }

    fn custom(&self) -> &aws_sdk_eventbridgev2::Client {
        self.custom.get_or_init(|| {
            let config = configured!(aws_sdk_eventbridgev2, &self.config);
            aws_sdk_eventbridgev2::Client::from_conf(config)
        })
    }
}

/// Publishes to SQS, SNS and event buses. It is cheap to clone. Build it once at cold start,
/// because it keeps its connections and credentials between calls.
#[derive(Clone, Debug)]
pub struct AwsPublisher {
    sqs: aws_sdk_sqs::Client,
    sns: aws_sdk_sns::Client,
    buses: Arc<LazyBuses>,
    /// Built on first use, because most relays never upload a body.
    s3: Arc<OnceLock<Objects>>,
    config: SdkConfig,
    has_credentials_provider: bool,
}

impl AwsPublisher {
    /// A publisher with the configuration's credentials and endpoints. Its region is the default
    /// for targets that name none. Its retries and timeouts are replaced by this crate's, which
    /// sends messages without stalled stream protection.
    #[must_use]
    pub fn new(config: &SdkConfig) -> Self {
        Self {
            sqs: aws_sdk_sqs::Client::from_conf(configured!(aws_sdk_sqs, config)),
            sns: aws_sdk_sns::Client::from_conf(configured!(aws_sdk_sns, config)),
            buses: Arc::new(LazyBuses::new(config)),
            s3: Arc::default(),
            config: config.clone(),
            has_credentials_provider: config.credentials_provider().is_some(),
        }
    }

    /// The same with another configuration for S3, as for a bucket at another endpoint than the
    /// queues.
    #[must_use]
    pub fn storing_by(self, config: &SdkConfig) -> Self {
        Self { config: config.clone(), s3: Arc::default(), ..self }
    }

    fn objects(&self) -> &Objects {
        self.s3.get_or_init(|| Objects::new(&self.config))
    }

    /// Checks for a region and a provider of credentials. The SDK's own error wouldn't say which is
    /// missing.
    fn check_signing(&self, target: &Target) -> Result<(), RequestError> {
        if target.region().is_none() && self.sqs.config().region().is_none() {
            return Err(RequestError::unsigned("no_region", ""));
        }
        if !self.has_credentials_provider {
            return Err(RequestError::unsigned("no_credentials", ""));
        }
        Ok(())
    }

    /// Checks that the bucket for large bodies exists. It makes one call, and writes nothing.
    ///
    /// # Errors
    /// A denied check doesn't mean that uploads would fail, because those need another permission.
    pub async fn look_at_bucket(&self, claim_check: &ClaimCheck) -> Result<(), Failure> {
        store::head(self.objects(), claim_check).await
    }

    /// Reads what the bucket's lifecycle rules do to the bodies.
    pub async fn lifecycle(&self, claim_check: &ClaimCheck) -> Result<Lifecycle, Failure> {
        store::lifecycle(self.objects(), claim_check).await
    }

    /// Reads a target's properties, and sends no message.
    ///
    /// # Errors
    /// The failure, classified as for a message. A denied inspection doesn't mean that sending
    /// would fail, because that needs another permission.
    pub async fn examine(&self, target: &Target) -> Result<Properties, Failure> {
        self.check_signing(target).map_err(RequestError::into_failure)?;
        let inspected = match target {
            Target::Queue { url, region } => {
                inspect::queue(&self.sqs, url, region.as_deref()).await
            }
            Target::Topic { arn, region } => inspect::topic(&self.sns, arn, region).await,
            Target::ClassicBus(bus) => Box::pin(self.buses.classic().inspect(bus)).await,
            Target::CustomBus(bus) => Box::pin(custom_bus::inspect(self.buses.custom(), bus)).await,
        };
        inspected.map_err(RequestError::into_failure)
    }

    /// Checks the permission to send to a target, with an empty batch. No message is sent.
    ///
    /// `Ok` means that the target was reached and did not deny access. That is no proof of the
    /// permission: AWS may reject the empty batch first. A Classic bus is always `Ok`, without a
    /// call: an empty batch would name no bus.
    ///
    /// # Errors
    /// Any failure other than the rejection of the empty batch, classified as for a message.
    pub async fn check_send_permission(&self, target: &Target) -> Result<(), Failure> {
        send_permission::refusal(match target {
            Target::Queue { url, region } => {
                send_permission::queue(&self.sqs, url, region.as_deref()).await
            }
            Target::Topic { arn, region } => send_permission::topic(&self.sns, arn, region).await,
            Target::ClassicBus(_) => Ok(()),
            Target::CustomBus(bus) => {
                Box::pin(custom_bus::send_nothing(self.buses.custom(), bus)).await
            }
        })
    }

    /// Each entry's outcome, with the service's error texts still unfiltered.
    async fn outcomes(&self, destination: &Destination, request: &[Entry]) -> Vec<Outcome> {
        match self.send(destination, request).await {
            Ok(outcomes) => outcomes,
            Err(error) if request.len() == 1 => vec![error.into_outcome_of_one(false)],
            Err(error) if error.may_be_one_entrys_fault() => {
                tracing::warn!(
                    messaging.destination.name = %destination.name,
                    messaging.batch.message_count = request.len(),
                    error.r#type = code_without(error.code(), request),
                    "batch refused, possibly because of one entry; sending its entries one by one"
                );
                note_retry();
                self.send_one_by_one(destination, request).await
            }
            Err(error) => vec![error.into_outcome(); request.len()],
        }
    }

    /// One call to the service behind the target, in a span of its own.
    async fn send(
        &self,
        destination: &Destination,
        request: &[Entry],
    ) -> Result<Vec<Outcome>, RequestError> {
        let span = span::of(destination, request);
        let answer = self.call(destination, request).instrument(span.clone()).await;
        span::record_answer(&span, &answer, request);
        answer
    }

    async fn call(
        &self,
        destination: &Destination,
        request: &[Entry],
    ) -> Result<Vec<Outcome>, RequestError> {
        let target = &destination.target;
        self.check_signing(target)?;

        let sent = match target {
            Target::Queue { url, region } => {
                sqs::send(&self.sqs, url, region.as_deref(), request).await
            }
            Target::Topic { arn, region } => sns::send(&self.sns, arn, region, request).await,
            Target::ClassicBus(bus) => {
                Box::pin(self.buses.classic().send(bus, destination, request)).await
            }
            Target::CustomBus(bus) => {
                Box::pin(custom_bus::send(self.buses.custom(), bus, destination, request)).await
            }
        };

        sent.map_err(
            |error| if address::is_well_formed(target) { error.blaming_settings() } else { error },
        )
    }

    /// Sends each entry in its own request, so that a bad one doesn't fail its neighbours. Entries
    /// of one group are adjacent, and go one after the other. The others go concurrently, because
    /// ten slow responses in a row could outlast the lease.
    async fn send_one_by_one(&self, destination: &Destination, request: &[Entry]) -> Vec<Outcome> {
        let groups = request.chunk_by(|a, b| {
            a.message.message_group.is_some() && a.message.message_group == b.message.message_group
        });
        let calls: Vec<_> = groups.map(|group| self.send_in_turn(destination, group)).collect();
        let answers = stream::iter(calls).buffered(RESENT_AT_ONCE).concat().await;
        let is_accepted = |outcome: &Outcome| matches!(outcome, Outcome::Accepted { .. });
        let took_a_neighbour = answers.iter().flatten().flatten().any(is_accepted);
        let outcomes = answers.into_iter().map(|answer| match answer {
            Ok(outcomes) => outcomes,
            Err(error) => vec![error.into_outcome_of_one(took_a_neighbour)],
        });
        outcomes.flatten().collect()
    }

    /// Sends entries alone, one after the other. If a request fails for a reason other than its
    /// entry, the rest is not sent and fails with the same error.
    async fn send_in_turn(
        &self,
        destination: &Destination,
        entries: &[Entry],
    ) -> Vec<Result<Vec<Outcome>, RequestError>> {
        let mut answers = Vec::with_capacity(entries.len());
        for alone in entries.chunks(1) {
            match self.send(destination, alone).await {
                Err(error) if !error.may_be_one_entrys_fault() => {
                    answers.resize(entries.len(), Err(error));
                    break;
                }
                answer => answers.push(answer),
            }
        }
        answers
    }
}

impl Publish for AwsPublisher {
    async fn publish(&self, destination: &Destination, request: &[Entry]) -> Vec<Outcome> {
        if request.is_empty() {
            return Vec::new();
        }
        let outcomes = self.outcomes(destination, request).await;
        without_echoes(outcomes, request)
    }

    async fn store(&self, claim_check: &ClaimCheck, body: StoredBody) -> Result<(), Failure> {
        store::put(self.objects(), claim_check, body).await
    }
}
