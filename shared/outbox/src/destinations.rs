//! The map from logical destination names to targets, as the setting `OUTBOX_DESTINATIONS` gives
//! it.

mod digest;
mod error;
mod given;
mod shared;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::destination::Destination;

pub use error::DestinationError;
use given::read;
use shared::Shared;

/// All destinations that a relay knows, by logical name.
#[derive(Clone, Debug, Default)]
pub struct Destinations {
    by_name: BTreeMap<String, Arc<Destination>>,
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
            if destinations.insert(name.clone(), Arc::new(read(name.clone(), value)?)).is_some() {
                return Err(DestinationError::Twice { name: name.clone() });
            }
        }
        // Spaces around a name are usually a slip, but rows may carry them too. Both spellings are
        // served.
        for (name, value) in &given {
            if !destinations.contains_key(name.trim())
                && let Ok(trimmed) = read(name.trim().to_owned(), value)
            {
                destinations.insert(trimmed.name.clone(), Arc::new(trimmed));
            }
        }
        Ok(Self { by_name: destinations, shared: None })
    }

    /// The destination of that logical name.
    pub fn get(&self, name: &str) -> Option<&Arc<Destination>> {
        // Their targets are only samples, so no relay may find them.
        self.by_name.get(name).filter(|_| !self.await_a_source())
    }

    /// Whether any of them needs a message's time: for an envelope, for an event on a bus, or for
    /// its `max_age`.
    pub fn any_needs_time(&self) -> bool {
        self.iter().any(|it| it.wraps_payloads() || it.max_age.is_some())
    }

    /// Adds a destination for the same source, unless its name is taken.
    pub fn with(mut self, mut destination: Destination) -> Option<Self> {
        destination.outbox_source = self.source().map(str::to_owned);
        self.by_name.insert(destination.name.clone(), destination.into()).is_none().then_some(self)
    }

    /// All destinations in order of their names.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Destination>> {
        self.by_name.values()
    }
}

impl FromIterator<Destination> for Destinations {
    fn from_iter<I: IntoIterator<Item = Destination>>(destinations: I) -> Self {
        let by_name = destinations.into_iter().map(|d| (d.name.clone(), Arc::new(d)));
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
