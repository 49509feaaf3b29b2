//! The map from logical destination names to targets, as the setting `OUTBOX_DESTINATIONS` gives
//! it.

mod digest;
mod error;
mod given;
mod shared;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use uuid::Uuid;

use crate::destination::Destination;
use crate::entry::EntryContext;
use crate::envelope::Envelope;
use crate::shape::{DEFAULT_SHAPE, Shape};

pub use error::DestinationError;
use given::{Configured, read};
use shared::Shared;

/// All destinations that a relay knows, by logical name.
#[derive(Clone, Debug, Default)]
pub struct Destinations {
    by_name: BTreeMap<String, Configured>,
    /// Set if they serve many sources.
    shared: Option<Shared>,
}

impl Destinations {
    /// Reads the JSON object of the setting `OUTBOX_DESTINATIONS`.
    pub fn from_json(text: &str) -> Result<Self, DestinationError> {
        let malformed = |error| DestinationError::no_object(text, &error);
        let Pairs(given) = serde_json::from_str(text).map_err(malformed)?;
        if given.is_empty() {
            return Err(DestinationError::Empty);
        }
        let mut destinations = BTreeMap::new();
        for (name, value) in &given {
            if destinations.insert(name.clone(), read(name.clone(), value)?).is_some() {
                return Err(DestinationError::Twice { name: name.clone() });
            }
        }
        // Spaces around a name are usually a slip, but rows may carry them too. Both spellings are
        // served.
        for (name, value) in &given {
            if !destinations.contains_key(name.trim())
                && let Ok(trimmed) = read(name.trim().to_owned(), value)
            {
                destinations.insert(trimmed.destination.name.clone(), trimmed);
            }
        }
        Ok(Self { by_name: destinations, shared: None })
    }

    /// The destination of that logical name.
    pub fn get(&self, name: &str) -> Option<&Arc<Destination>> {
        // Their targets are only samples, so no relay may find them.
        self.by_name.get(name).filter(|_| !self.await_a_source()).map(|it| &it.destination)
    }

    /// Whether a request to that destination may carry several messages of one group.
    ///
    /// That is so if its target keeps no order and its groups are not held at a dead message, or if
    /// it has the option `batch_groups`. Only [`from_json`](Self::from_json) sets that option, and
    /// a [`Destination`] does not carry it.
    pub fn batches_groups(&self, name: &str) -> bool {
        self.by_name.get(name).is_some_and(|it| it.batches_groups)
    }

    /// How long a message to that destination may be due before it expires. Only
    /// [`from_json`](Self::from_json) sets it.
    pub fn max_age(&self, name: &str) -> Option<Duration> {
        self.by_name.get(name)?.max_age
    }

    /// The form in which that destination's messages are sent. Only [`from_json`](Self::from_json)
    /// sets it.
    #[doc(hidden)]
    pub fn shape(&self, name: &str) -> &Shape {
        self.by_name.get(name).map_or(DEFAULT_SHAPE, |it| &it.shape)
    }

    /// Whether that destination's groups keep their order. They do unless it has
    /// `"ordered_groups": false`.
    #[doc(hidden)]
    pub fn orders_groups(&self, name: &str) -> bool {
        !self.shape(name).group_is_label
    }

    /// The context for that destination's entries, from the outbox with this id.
    #[doc(hidden)]
    pub fn entry_context(&self, name: &str, outbox: Option<Uuid>) -> EntryContext<'_> {
        EntryContext { source: self.source(), outbox, shape: self.shape(name) }
    }

    /// Whether messages of any of them are sent in an envelope.
    pub fn any_enveloped(&self) -> bool {
        self.iter().any(|destination| destination.envelope != Envelope::Raw)
    }

    /// Whether any of them needs a message's time: for an envelope, for an event on a bus, or for
    /// its `max_age`.
    #[doc(hidden)]
    pub fn any_needs_time(&self) -> bool {
        self.iter().any(|it| it.envelope != Envelope::Raw || it.target.bus().is_some())
            || self.by_name.values().any(|it| it.max_age.is_some())
    }

    /// The same with one more, unless its name is taken.
    #[doc(hidden)]
    pub fn with(mut self, destination: Destination) -> Option<Self> {
        self.by_name.insert(destination.name.clone(), destination.into()).is_none().then_some(self)
    }

    /// All destinations in order of their names.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Destination>> {
        self.by_name.values().map(|it| &it.destination)
    }
}

impl FromIterator<Destination> for Destinations {
    fn from_iter<I: IntoIterator<Item = Destination>>(destinations: I) -> Self {
        let by_name = destinations.into_iter().map(|d| (d.name.clone(), Configured::from(d)));
        Self { by_name: by_name.collect(), shared: None }
    }
}

/// The entries of a JSON object in their order, including repeated names.
struct Pairs(Vec<(String, Box<RawValue>)>);

impl<'de> Deserialize<'de> for Pairs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct PairsVisitor;
        impl<'de> Visitor<'de> for PairsVisitor {
            type Value = Pairs;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a map")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Pairs, A::Error> {
                let mut pairs = Vec::new();
                while let Some(pair) = map.next_entry()? {
                    pairs.push(pair);
                }
                Ok(Pairs(pairs))
            }
        }
        deserializer.deserialize_map(PairsVisitor)
    }
}

#[cfg(test)]
mod tests;
