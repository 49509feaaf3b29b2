//! `PutEvents`: entries to a Classic bus, and its answer to outcomes.
//!
//! AWS reports success for events to a bus that does not exist, and drops them (aws/aws-sdk#186).
//! So the bus is looked up before sending.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use aws_config::timeout::TimeoutConfig;
use aws_sdk_eventbridge::Client;
use aws_sdk_eventbridge::config::{Builder, Config, Region};
use aws_sdk_eventbridge::operation::RequestId;
use aws_sdk_eventbridge::types::{PutEventsRequestEntry, PutEventsResultEntry};
use outbox::{Bus, Destination, Entry, Outcome};

use crate::answer::{EntryOutcomes, entry_id};
use crate::inspect::Properties;
use crate::request_error::RequestError;
use crate::span::record_request_id;

/// Time between two lookups of a bus. Their quota is far below that of `PutEvents`.
const LOOKUP_INTERVAL: Duration = Duration::from_mins(1);

/// The longest that a repeated lookup delays a request.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

const DENIED: &str = "AccessDenied";

const ALLOW_LOOKUP: &str = "allow events:DescribeEventBus for the relay's role, because AWS drops \
                            the events for a missing bus without an error";

/// The client for all Classic buses.
#[derive(Debug)]
pub(crate) struct Buses {
    client: Client,
    /// When each bus last passed its lookup, by ARN. The monotonic clock may stand still in a
    /// frozen function.
    passed_at: Mutex<HashMap<String, SystemTime>>,
}

impl Buses {
    pub(crate) fn new(config: Config) -> Self {
        Self { client: Client::from_conf(config), passed_at: Mutex::default() }
    }

    /// Puts the entries on the bus with one call.
    pub(crate) async fn send(
        &self,
        bus: &Bus,
        destination: &Destination,
        request: &[Entry],
    ) -> Result<Vec<Outcome>, RequestError> {
        self.check_exists(bus).await?;

        let mut call = self.client.put_events();
        for entry in request {
            let event = PutEventsRequestEntry::builder()
                .event_bus_name(&bus.arn)
                .source(bus.source(destination))
                .detail_type(bus.detail_type(&entry.message))
                .detail(entry.body())
                .set_time(bus.time(&entry.message).map(Into::into))
                .set_trace_header(entry.trace_header.clone());
            call = call.entries(event.build());
        }

        let mut call = call.customize();
        if self.client.config().region().map(AsRef::as_ref) != Some(&*bus.region) {
            call = call.config_override(in_region(bus));
        }

        let output = call.send().await;
        record_request_id(output.request_id());
        Ok(outcomes(output?.entries(), request.len()))
    }

    /// Asks whether the bus exists.
    pub(crate) async fn inspect(&self, bus: &Bus) -> Result<Properties, RequestError> {
        self.look_up(bus, in_region(bus)).await.map(|()| Properties::default())
    }

    /// Fails if the bus is missing, or if no lookup has found it yet. Another account's bus usually
    /// allows only `PutEvents`, so it passes if its lookup is denied.
    async fn check_exists(&self, bus: &Bus) -> Result<(), RequestError> {
        let passed_at = || self.passed_at.lock().unwrap_or_else(PoisonError::into_inner);
        let last = passed_at().get(&bus.arn).copied();
        let config = match last {
            None => in_region(bus),
            Some(at) if at.elapsed().is_ok_and(|age| age < LOOKUP_INTERVAL) => return Ok(()),
            Some(_) => in_region(bus)
                .timeout_config(TimeoutConfig::builder().operation_timeout(LOOKUP_TIMEOUT).build()),
        };
        if let Err(error) = self.look_up(bus, config).await {
            if stops_sending(bus, error.code(), error.detail(), last.is_some()) {
                passed_at().remove(&bus.arn);
                let advice = (error.code() == DENIED).then_some(ALLOW_LOOKUP);
                return Err(error.blaming_destination(advice));
            }
            if last.is_none() {
                tracing::warn!(
                    bus = bus.arn.as_str(),
                    "events:DescribeEventBus is denied for a bus in another account; if this bus is \
                     missing, its events are lost"
                );
            }
        }
        passed_at().insert(bus.arn.clone(), SystemTime::now());
        Ok(())
    }

    /// Finds the bus by its ARN, or else by its name, because `MiniStack` knows only that. A name
    /// means a bus of the caller's own account, so it counts only if that bus has the right ARN.
    async fn look_up(&self, bus: &Bus, config: Builder) -> Result<(), RequestError> {
        let missing = match self.describe(&bus.arn, config.clone()).await {
            Err(error) if error.code() == "ResourceNotFound" => error,
            found => return found.map(drop),
        };
        match self.describe(bus.name(), config).await {
            Ok(Some(arn)) if arn == bus.arn => Ok(()),
            _ => Err(missing),
        }
    }

    /// Returns the bus's ARN.
    async fn describe(&self, bus: &str, config: Builder) -> Result<Option<String>, RequestError> {
        let call = self.client.describe_event_bus().name(bus).customize();
        Ok(call.config_override(config).send().await?.arn)
    }
}

/// `code` and `text` are those of a failed lookup.
fn stops_sending(bus: &Bus, code: &str, text: &str, has_passed_before: bool) -> bool {
    match code {
        "ResourceNotFound" => true,
        DENIED if is_in_another_account(bus, text) => false,
        _ => !has_passed_before,
    }
}

/// A relay doesn't know its own account, but AWS's denial starts with `User: ARN`.
fn is_in_another_account(bus: &Bus, denial: &str) -> bool {
    fn account(arn: &str) -> Option<&str> {
        let account = arn.strip_prefix("arn:")?.split(':').nth(3)?;
        (account.len() == 12 && account.bytes().all(|it| it.is_ascii_digit())).then_some(account)
    }
    let caller = denial.split_once("User: ").and_then(|(_, rest)| account(rest));
    caller.zip(account(&bus.arn)).is_some_and(|(caller, owner)| caller != owner)
}

fn in_region(bus: &Bus) -> Builder {
    Config::builder().region(Region::new(bus.region.clone()))
}

/// Results match entries by position alone, so a list of another length says nothing about any
/// entry.
fn outcomes(results: &[PutEventsResultEntry], n_entries: usize) -> Vec<Outcome> {
    let mut answer = EntryOutcomes::to(n_entries);
    if results.len() == n_entries {
        for (index, result) in results.iter().enumerate() {
            if let Some(code) = result.error_code().filter(|code| !code.is_empty()) {
                answer.failed(&entry_id(index), code, result.error_message());
            } else if let Some(event_id) = result.event_id().filter(|id| !id.is_empty()) {
                answer.accepted(&entry_id(index), event_id);
            }
        }
    }
    answer.into_outcomes()
}

#[cfg(test)]
mod tests {
    use outbox::Target;

    use super::*;

    const ARN: &str = "arn:aws:events:us-east-1:111122223333:event-bus/shop";

    fn stops(code: &str, text: &str, has_passed_before: bool) -> bool {
        let Ok(Target::ClassicBus(bus)) = Target::parse(ARN) else { panic!("{ARN}") };
        stops_sending(&bus, code, text, has_passed_before)
    }

    #[test]
    fn after_one_successful_bus_lookup_only_resource_not_found_stops_sending() {
        let codes = ["ResourceNotFound", "AccessDenied", "Throttling"];
        assert_eq!(codes.map(|code| stops(code, "", true)), [true, false, false]);
        assert_eq!(codes.map(|code| stops(code, "", false)), [true, true, true]);
    }

    #[test]
    fn a_denied_first_lookup_stops_sending_unless_it_names_a_caller_of_another_account() {
        for (caller, is_stopped) in [
            ("arn:aws:sts::111122223333:assumed-role/relay/444455556666", true),
            ("arn:aws:sts::444455556666:assumed-role/relay/111122223333", false),
            ("arn:aws-cn:iam::444455556666:user/relay", false),
            ("anonymous", true),
            ("arn:aws:sts", true),
        ] {
            let text = format!(
                "User: {caller} is not authorized to perform: events:DescribeEventBus on resource: {ARN}"
            );
            assert_eq!(stops("AccessDenied", &text, false), is_stopped, "{caller}");
            assert!(stops("Throttling", &text, false), "{caller}");
        }
    }
}
