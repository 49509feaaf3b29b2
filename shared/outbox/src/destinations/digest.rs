//! A short digest of where and how a relay sends, by which `outbox status` finds relays that differ.
//!
//! Relays of different releases compare their digests. So it describes what a relay does,
//! whether a default or an option says so, and the way in which that is written here must never
//! change. A new entry is `null` for a relay that behaves as the earlier releases did.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::Destinations;
use crate::destination::{Destination, OnDead};
use crate::envelope::Envelope;
use crate::shape::{Detail, SubjectFrom};
use crate::target::Target;

/// Finds the overridden endpoint of a service, which it gets by the name that AWS's SDKs use.
type EndpointOf<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Options by name. Those that are `null` are left out.
type Options = BTreeMap<&'static str, Value>;

impl Destinations {
    /// Eight hex digits that stand for the destinations except `left_out`, their options and their
    /// overridden endpoints. `region` is that of a queue whose URL names none. All sources of a
    /// relay have the same digest.
    pub fn digest(&self, left_out: &str, region: Option<&str>, endpoint: EndpointOf<'_>) -> String {
        let counted = self.for_any_source().by_name.into_iter().filter(|(it, _)| it != left_out);
        let described: BTreeMap<_, _> =
            counted.map(|(name, it)| (name, options(&it, region, endpoint))).collect();
        let text = serde_json::to_string(&described).expect("all keys are strings");
        let hash = Sha256::digest(text);
        format!("{:08x}", u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]))
    }
}

/// It names every field, so that the compiler points here when an option is added.
fn options(destination: &Destination, region: Option<&str>, endpoint: EndpointOf<'_>) -> Options {
    let Destination {
        name,
        target,
        max_bytes,
        fair,
        envelope,
        claim_check,
        on_dead,
        ordered_groups,
        batch_groups,
        max_age,
        detail,
        type_attribute,
        subject_from,
        binary_headers,
        outbox_source: _,
    } = destination;
    let service = target.service();
    let (address, bus) = match target {
        Target::Queue { url, .. } => (queue_address(url, target.region().or(region)), None),
        Target::Topic { arn, .. } => (arn.clone(), None),
        Target::ClassicBus(bus) | Target::CustomBus(bus) => (bus.arn.clone(), Some(bus)),
    };
    let endpoint_of = |service| Some(endpoint(service)?.trim_end_matches('/').to_owned());
    let cloud_events_source = match envelope {
        Envelope::Raw => None,
        Envelope::CloudEvents { source } => Some(source.as_str()),
    };
    let detail = match detail {
        Detail::Wrapped => None,
        Detail::Payload => Some("payload"),
        Detail::PayloadWithId => Some("payload_with_id"),
    };
    let subject_from = subject_from.as_ref().map(|it| match it {
        SubjectFrom::Type => "type".to_owned(),
        SubjectFrom::Header(name) => format!("header:{name}"),
    });
    let binary_headers: BTreeSet<_> = binary_headers.iter().flatten().collect();
    let claim_check = claim_check.as_ref();

    let mut options = Options::from([
        ("target", json!(address)),
        ("endpoint", json!(endpoint_of(service))),
        ("source", json!(bus.and_then(|it| it.source.as_ref()).filter(|it| *it != name))),
        ("detail_type", json!(bus.and_then(|it| it.detail_type.as_ref()))),
        ("max_bytes", json!(Some(*max_bytes).filter(|it| *it != target.default_max_bytes()))),
        ("fair", flag(*fair)),
        ("cloud_events_source", json!(cloud_events_source)),
        ("claim_check", json!(claim_check.map(|it| it.location.to_string()))),
        ("claim_check_above", json!(claim_check.map(|it| it.above).filter(|it| it != max_bytes))),
        ("claim_check_endpoint", json!(claim_check.and_then(|_| endpoint_of("S3")))),
        ("holds_groups", flag(*on_dead == OnDead::Hold)),
        ("batch_groups", flag(*batch_groups && destination.depends_on_order())),
        ("max_age", json!(max_age.map(|it| it.as_secs()))),
        ("detail", json!(detail)),
        ("type_attribute", json!(type_attribute)),
        ("subject_from", json!(subject_from)),
        ("binary_headers", json!(Some(binary_headers).filter(|it| !it.is_empty()))),
        ("unreadable_as_binary", flag(destination.sends_unreadable_as_binary())),
        ("unordered_groups", flag(!ordered_groups)),
    ]);
    options.retain(|_, value| !value.is_null());
    options
}

fn flag(is_set: bool) -> Value {
    json!(is_set.then_some(true))
}

/// A queue has many URLs, so only its region, account and name count.
fn queue_address(url: &str, region: Option<&str>) -> String {
    let mut path = url.trim_end_matches('/').rsplit('/');
    let name = path.next().unwrap_or_default();
    let account = path.next().unwrap_or_default();
    format!("{}/{account}/{name}", region.unwrap_or_default())
}

#[cfg(test)]
mod tests;
