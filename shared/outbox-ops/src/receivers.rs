//! Who would receive a message? AWS accepts a message that every filter drops, so the relay never
//! notices that loss.
//!
//! This file runs the check for `doctor`, and `wire.rs` for `show`. `comparison.rs` and
//! `subscribers.rs` make the findings, without I/O. The crate `outbox-receivers` reads and matches
//! the filters.

mod comparison;
mod sample;
mod subscribers;
mod unreadable;
mod wire;

use std::time::{Duration, Instant};

use comparison::{Compared, Comparison};
use futures_util::{StreamExt, stream};
use outbox::{Destination, Destinations, Target};
use outbox_receivers::{Receivers, SdkConfig};
use outbox_store::Store;
use sample::{Sample, as_claimed};
use tokio::sync::{Mutex, OnceCell};
pub use wire::{ReceiverAnswer, WireAttribute, WireForm, WireMessage};

use crate::destinations::known_destinations;
use crate::doctor::Finding;

/// The start of each finding's subject.
const SUBJECT: &str = "receivers";

/// Destinations that are checked at once.
const CONCURRENCY: usize = 4;

/// For all destinations of an outbox. A function has a minute for the whole of `doctor`.
const TIME_FOR_ALL: Duration = Duration::from_secs(25);

/// For one destination's calls to AWS, so that an unreachable service leaves time for the others.
const TIME_FOR_ONE: Duration = Duration::from_secs(12);

/// The payloads that one query reads, unless a single one is larger.
const BATCH_BYTES: u32 = 2 * 1024 * 1024;

const NO_DESTINATIONS: &str = "OUTBOX_DESTINATIONS is not set here. Give it the relay's value, or \
                               for --via deploy the stack with CheckReceivers=true";

/// Compares messages with the filters of topics and buses. It only reads, and can serve many
/// sources.
#[derive(Debug, Default)]
pub struct ReceiverCheck {
    /// Loaded for the first topic or bus.
    aws: OnceCell<SdkConfig>,
    settings_error: Option<String>,
}

/// One outbox that is being checked.
struct CheckedOutbox<'a> {
    /// Locked for each query, so that the check needs one connection and holds one large payload at
    /// most.
    store: Mutex<&'a Store>,
    destinations: &'a Destinations,
    deadline: Instant,
}

impl ReceiverCheck {
    /// For a program that has loaded its AWS configuration.
    pub fn with_aws(aws: &SdkConfig) -> Self {
        Self { aws: aws.clone().into(), ..Self::default() }
    }

    /// For a program whose destinations are invalid. The check reports that error.
    pub fn with_settings_error(error: String) -> Self {
        Self { settings_error: Some(error), ..Self::default() }
    }

    /// Whether the finding comes from this check.
    pub fn is_source_of(finding: &Finding) -> bool {
        finding.subject.starts_with(SUBJECT)
    }

    /// Checks each topic and bus, in the order of the destinations' names.
    pub async fn examine(&self, store: &Store, destinations: &Destinations) -> Vec<Finding> {
        if let Some(error) = &self.settings_error {
            return vec![Finding::problem(SUBJECT, format!("not checked: {error}"))];
        }
        if destinations.iter().next().is_none() {
            let note = || Finding::note(SUBJECT, format!("not checked, because {NO_DESTINATIONS}"));
            let has_any = !recorded_topics_and_buses(store).await.is_empty();
            return has_any.then(note).into_iter().collect();
        }
        let deadline = Instant::now() + TIME_FOR_ALL;
        let outbox = CheckedOutbox { store: Mutex::new(store), destinations, deadline };
        let filtered = destinations.iter().filter(|it| has_receivers(&it.target));
        let examined = filtered.map(|destination| Box::pin(self.examine_one(&outbox, destination)));
        stream::iter(examined).buffered(CONCURRENCY).concat().await
    }

    async fn examine_one(
        &self,
        outbox: &CheckedOutbox<'_>,
        destination: &Destination,
    ) -> Vec<Finding> {
        let subject = format!("{SUBJECT} of {}", destination.name);
        let note = |advice: &str| Finding::note(&subject, advice);
        let sample = match outbox.sample(destination).await {
            Ok(sample) => sample,
            Err(cause) => return vec![note(&format!("not checked: {cause}"))],
        };

        let no_messages = || note("no waiting or recent message to compare with the filters");
        let has_subscribers = match destination.target {
            Target::CustomBus(_) => true,
            Target::Queue { .. } | Target::Topic { .. } | Target::ClassicBus(_) => false,
        };
        if sample.messages.is_empty() && !has_subscribers {
            return vec![no_messages()];
        }

        let time = TIME_FOR_ONE.min(outbox.deadline.saturating_duration_since(Instant::now()));
        let Some(mut receivers) = self.read(destination, time).await else { return Vec::new() };
        let gap = receivers.gap().map(with_permission_advice);
        if let (Some(gap), []) = (&gap, receivers.list()) {
            return vec![note(&format!("can't tell who would receive its messages: {gap}"))];
        }

        let mut findings = if sample.messages.is_empty() {
            vec![no_messages()]
        } else {
            let mut messages = Vec::new();
            let stopped_by = outbox.compare(&sample, &mut receivers, &mut messages).await.err();
            let (subject, sample, receivers) = (subject.as_str(), &sample, receivers.list());
            Comparison { subject, destination, sample, receivers, messages, stopped_by }.judge()
        };

        if let Some(gap) = gap {
            findings.push(note(&format!("can't tell whether there are other receivers: {gap}")));
        }
        if has_subscribers {
            let listed = receivers.list().iter();
            findings.extend(listed.flat_map(|it| subscribers::judge(&subject, it)));
        }
        findings
    }

    /// Returns `None` for a queue.
    pub(crate) async fn read(
        &self,
        destination: &Destination,
        time: Duration,
    ) -> Option<Receivers> {
        if !has_receivers(&destination.target) {
            return None;
        }
        let aws = self.aws.get_or_init(|| Box::pin(outbox_runtime::aws_config())).await;
        Box::pin(Receivers::read(aws, destination, time)).await
    }
}

impl CheckedOutbox<'_> {
    async fn sample(&self, destination: &Destination) -> Result<Sample, String> {
        let store = self.store.lock().await;
        self.check_time()?;
        Sample::of(&store, &destination.name).await.map_err(|error| read_failure(&error))
    }

    /// Adds the sample's messages to `compared`. The error says why it stopped early.
    async fn compare(
        &self,
        sample: &Sample,
        receivers: &mut Receivers,
        compared: &mut Vec<Compared>,
    ) -> Result<(), String> {
        for ids in batches(&sample.messages) {
            let store = self.store.lock().await;
            self.check_time()?;
            let messages = as_claimed(&store, &ids).await.map_err(|error| read_failure(&error))?;
            let wires: Vec<_> = messages
                .into_iter()
                .map(|it| (it.id, it.message_type.clone(), self.destinations.wire(it, None)))
                .collect();
            drop(store);

            for (id, message_type, wire) in wires {
                self.check_time()?;
                let result = match wire {
                    Ok(wire) => {
                        let reception = Box::pin(receivers.check(&wire)).await;
                        Ok((wire, reception))
                    }
                    Err(defect) => Err(defect),
                };
                compared.push(Compared::new(id, message_type, result));
            }
        }
        Ok(())
    }

    fn check_time(&self) -> Result<(), String> {
        if Instant::now() < self.deadline {
            return Ok(());
        }
        Err(format!("the check reached its time limit of {} seconds", TIME_FOR_ALL.as_secs()))
    }
}

/// Adds the cure to the reason for an incomplete list of receivers, if AWS denied a call.
pub(crate) fn with_permission_advice(gap: &str) -> String {
    if !["AccessDenied", "AuthorizationError"].iter().any(|code| gap.contains(code)) {
        return gap.to_owned();
    }
    format!("{gap}. Allow that action, or in a stack set CheckReceivers=true")
}

fn read_failure(error: &outbox_store::Error) -> String {
    format!("could not read the messages ({})", error.code())
}

/// A queue keeps every message, so only a topic or a bus needs the check.
fn has_receivers(target: &Target) -> bool {
    match target {
        Target::Queue { .. } => false,
        Target::Topic { .. } | Target::ClassicBus(_) | Target::CustomBus(_) => true,
    }
}

/// The destinations whose target is a topic or a bus, as the relays have recorded them.
async fn recorded_topics_and_buses(store: &Store) -> Vec<String> {
    let known = known_destinations(store).await.into_iter().flat_map(|it| it.destinations);
    let found = known.filter(|it| Target::parse(&it.target).is_ok_and(|it| has_receivers(&it)));
    found.map(|it| it.name).collect()
}

/// Divides the ids into batches of at most [`BATCH_BYTES`]. A larger message is a batch of its own.
fn batches(messages: &[(i64, u32)]) -> Vec<Vec<i64>> {
    let mut batches: Vec<Vec<i64>> = Vec::new();
    let mut room = 0;
    for &(id, bytes) in messages {
        match batches.last_mut() {
            Some(batch) if bytes <= room => batch.push(id),
            _ => {
                batches.push(vec![id]);
                room = BATCH_BYTES;
            }
        }
        room = room.saturating_sub(bytes);
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_limited_by_bytes_and_no_message_is_left_out() {
        let half = BATCH_BYTES / 2;
        let messages = [(1, half), (2, half), (3, 1), (4, 8 * BATCH_BYTES), (5, 1)];
        assert_eq!(batches(&messages), [vec![1, 2], vec![3], vec![4], vec![5]]);
    }
}
