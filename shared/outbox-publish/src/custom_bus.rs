//! `PutEvents` of the API `eventsv2`: entries to a Custom Event Bus, and its answer to outcomes.
//!
//! Unlike a Classic bus, it refuses events if it does not exist. So sending needs no lookup.

use aws_sdk_eventbridgev2::Client;
use aws_sdk_eventbridgev2::config::{Builder, Config, Region};
use aws_sdk_eventbridgev2::operation::RequestId;
use aws_sdk_eventbridgev2::types::{
    BusState, PutEventsRequestEntry, PutEventsResultEntry, PutEventsSystemMetadata,
};
use aws_smithy_types::error::operation::BuildError;
use outbox::{Bus, Destination, Entry, Outcome};

use crate::answer::{EntryOutcomes, entry_id};
use crate::classify::plain;
use crate::inspect::Properties;
use crate::request_error::RequestError;
use crate::span::record_request_id;

/// Puts the entries on the bus with one call.
pub(crate) async fn send(
    client: &Client,
    bus: &Bus,
    destination: &Destination,
    request: &[Entry],
) -> Result<Vec<Outcome>, RequestError> {
    let events = request.iter().map(|entry| event(bus, destination, entry));
    let events = events.collect::<Result<_, _>>()?;
    Ok(outcomes(&put(client, bus, events).await?, request.len()))
}

/// Sends a request without events. See `send_permission.rs`.
pub(crate) async fn send_nothing(client: &Client, bus: &Bus) -> Result<(), RequestError> {
    put(client, bus, Vec::new()).await.map(drop)
}

/// Asks for the bus's state.
pub(crate) async fn inspect(client: &Client, bus: &Bus) -> Result<Properties, RequestError> {
    let call = client.describe_event_bus().event_bus_arn(&bus.arn).customize();
    let state = call.config_override(in_region(bus)).send().await?.state;
    let takes_events = [BusState::Active, BusState::Updating, BusState::UpdateFailed];
    let unusable_state = state.filter(|it| !takes_events.contains(it)).map(|it| plain(it.as_str()));
    Ok(Properties { unusable_state, ..Properties::default() })
}

fn event(
    bus: &Bus,
    destination: &Destination,
    entry: &Entry,
) -> Result<PutEventsRequestEntry, BuildError> {
    let ids = PutEventsSystemMetadata::builder()
        .set_event_group_id(entry.group_id.clone())
        .set_deduplication_id(entry.deduplication_id.clone());
    PutEventsRequestEntry::builder()
        .source(bus.source(destination))
        .detail_type(bus.detail_type(&entry.message))
        .detail(entry.body())
        .set_time(bus.time(&entry.message).map(Into::into))
        .system_metadata(ids.build())
        .build()
}

async fn put(
    client: &Client,
    bus: &Bus,
    events: Vec<PutEventsRequestEntry>,
) -> Result<Vec<PutEventsResultEntry>, RequestError> {
    let mut call =
        client.put_events().event_bus_arn(&bus.arn).set_entries(Some(events)).customize();
    if client.config().region().map(AsRef::as_ref) != Some(&*bus.region) {
        call = call.config_override(in_region(bus));
    }
    let output = call.send().await;
    record_request_id(output.request_id());
    Ok(output?.entries.unwrap_or_default())
}

fn in_region(bus: &Bus) -> Builder {
    Config::builder().region(Region::new(bus.region.clone()))
}

/// Results match entries by position alone, so a list of another length says nothing about any
/// entry. `DEDUPLICATED` is a success: the bus has the event already, and need not repeat its id.
fn outcomes(results: &[PutEventsResultEntry], n_entries: usize) -> Vec<Outcome> {
    let mut answer = EntryOutcomes::to(n_entries);
    if results.len() == n_entries {
        for (index, result) in results.iter().enumerate() {
            if let Some(code) = result.error_code().filter(|code| !code.is_empty()) {
                answer.failed(&entry_id(index), code, result.error_message());
            } else if result.success_code().is_some_and(|code| !code.as_str().is_empty()) {
                answer.accepted(&entry_id(index), result.event_id().unwrap_or_default());
            }
        }
    }
    answer.into_outcomes()
}
