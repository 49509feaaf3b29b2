//! One entry of the map as it was given: a target alone, or an object with limits and more.

mod conflicts;
mod keys;
mod shape;

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::error::DestinationError;
use crate::claim_check::ClaimCheck;
use crate::destination::{Destination, OnDead};
use crate::duration::ambiguous_duration;
use crate::envelope::{Envelope, Source};
use crate::limits::MAX_BYTES_RANGE;
use crate::shape::Detail;
use crate::target::{Target, TargetError};

const MAX_AGE_RANGE: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_hours(24 * 3_650);

/// The object form.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Given {
    target: String,
    max_bytes: Option<u64>,
    #[serde(default)]
    fair: bool,
    #[serde(default)]
    envelope: EnvelopeName,
    source: Option<String>,
    detail_type: Option<String>,
    claim_check: Option<String>,
    claim_check_above: Option<u64>,
    batch_groups: Option<bool>,
    /// Any JSON, so that a number gets the same advice as a wrong text.
    max_age: Option<serde_json::Value>,
    on_dead: Option<OnDead>,
    detail: Option<Detail>,
    type_attribute: Option<String>,
    subject_from: Option<String>,
    ordered_groups: Option<bool>,
    binary_headers: Option<Vec<String>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum EnvelopeName {
    #[default]
    Raw,
    CloudEvents,
}

/// Reads one entry.
pub(super) fn read(name: String, value: &RawValue) -> Result<Destination, DestinationError> {
    // A row of outbox.destination called `*` stands for all.
    if name.is_empty() || name == "*" || name.chars().count() > 128 {
        return Err(DestinationError::Name { name });
    }

    let given = Given::read(value).ok_or_else(|| DestinationError::Malformed {
        problem: format!("destination {name:?}: {}", keys::problem_in(value)),
    })?;
    let of_target = |source| DestinationError::Target { name: name.clone(), source };
    let target = given.target(&name).map_err(of_target)?;
    given.check_conflicts(value, &target).map_err(of_target)?;

    let mut destination = Destination::new(name.clone(), target);
    destination.fair = given.fair;
    destination.batch_groups = given.batch_groups.unwrap_or(destination.batch_groups);
    // A batched group can't be held, because the rest of a request passes a message that dies.
    let usual = if destination.batch_groups { OnDead::Continue } else { destination.on_dead };
    destination.on_dead = given.on_dead.unwrap_or(usual);
    destination.ordered_groups = given.ordered_groups.unwrap_or(destination.depends_on_order());
    destination.detail = given.detail.unwrap_or(destination.detail);
    destination.type_attribute = given.type_attribute().map_err(of_target)?;
    destination.subject_from = given.subject_from().map_err(of_target)?;
    destination.binary_headers = given.binary_headers().map_err(of_target)?;
    destination.max_age = given.max_age().map_err(of_target)?;
    destination.envelope = match destination.target {
        Target::Queue { .. } | Target::Topic { .. } => given.envelope(&name)?,
        // The option `source` is the bus's there.
        Target::ClassicBus(_) | Target::CustomBus(_) => Envelope::Raw,
    };
    given.check_placeholders(&destination.target).map_err(of_target)?;
    destination.max_bytes = given.max_bytes(&destination)?;
    destination.claim_check = given.claim_check(&name, destination.max_bytes)?;
    Ok(destination)
}

fn is_plain_url(url: &str) -> bool {
    let has_only = |text: &str, signs: &str| {
        text.chars().all(|c| c.is_ascii_alphanumeric() || signs.contains(c))
    };
    let path = url.splitn(4, '/').last().unwrap_or_default();
    has_only(url, "-_./:[]") && has_only(path, "-_./")
}

/// Finds `{x}`, `$x`, `$(x)`, `<x>` and `%x%` where x names a source or a tenant. Other texts, such
/// as `GET /orders/{id}`, may be meant.
fn has_placeholder(text: &str) -> bool {
    let is_placeholder = |word: &str| match word.as_bytes() {
        [b'$' | b'<', first, ..] | [b'%', first, .., b'%'] => {
            first.is_ascii_alphabetic() || *first == b'('
        }
        _ => false,
    };
    let is_about_source = |word: &str| {
        word.split(|c: char| !c.is_ascii_alphabetic())
            .any(|part| part.eq_ignore_ascii_case("source") || part.eq_ignore_ascii_case("tenant"))
    };
    let mut words = text.split([' ', '.', '/', ':', '-', '=']);
    words.any(|word| is_about_source(word) && (word.contains(['{', '}']) || is_placeholder(word)))
}

impl Given {
    /// Chooses the form by the first character. Serde's own detection would accept an array as an
    /// object, and keep the last of two equal keys.
    fn read(value: &RawValue) -> Option<Self> {
        match value.get().as_bytes().first() {
            Some(b'"') => serde_json::from_str(value.get()).map(Self::plain).ok(),
            Some(b'{') => serde_json::from_str(value.get()).ok(),
            _ => None,
        }
    }

    fn plain(target: String) -> Self {
        Self { target, ..Self::default() }
    }

    /// The target, with the options of a bus.
    fn target(&self, name: &str) -> Result<Target, TargetError> {
        let mut target = Target::parse(self.target.trim())?;
        match &mut target {
            Target::Queue { .. } | Target::Topic { .. } => {}
            Target::ClassicBus(bus) | Target::CustomBus(bus) => {
                bus.set_options(name, self.source.as_deref(), self.detail_type.as_deref())?;
            }
        }
        Ok(target)
    }

    /// Checks the texts whose own syntax would let a placeholder pass.
    fn check_placeholders(&self, target: &Target) -> Result<(), TargetError> {
        let is_plain = match target {
            Target::Queue { url, .. } => is_plain_url(url),
            Target::Topic { .. } | Target::ClassicBus(_) | Target::CustomBus(_) => true,
        };
        let problem = if !is_plain {
            "a URL with a placeholder, or with a character that no queue's URL has"
        } else if self.source.iter().chain(&self.detail_type).any(|text| has_placeholder(text)) {
            "set to a source or detail_type with a placeholder that nothing replaces"
        } else {
            return Ok(());
        };
        let allowed = "no placeholder but {source}, which needs OUTBOX_SOURCES, for example \"orders-{source}\"";
        Err(TargetError::new(self.target.trim(), problem, allowed))
    }

    fn max_age(&self) -> Result<Option<Duration>, TargetError> {
        let Some(given) = &self.max_age else { return Ok(None) };
        let text = given.as_str().unwrap_or_default();
        let problem = match (ambiguous_duration(text), humantime::parse_duration(text)) {
            (None, Ok(age)) if MAX_AGE_RANGE.contains(&age) && age.subsec_nanos() == 0 => {
                return Ok(Some(age));
            }
            (None, _) => "set to an invalid max_age".to_owned(),
            (Some(readings), _) => format!("set to an invalid max_age, which {readings}"),
        };
        let allowed = "whole seconds from \"1s\" to \"3650d\", for example \"max_age\": \"10m\"";
        Err(TargetError::new(self.target.trim(), &problem, allowed))
    }

    fn max_bytes(&self, destination: &Destination) -> Result<usize, DestinationError> {
        let Some(given) = self.max_bytes else { return Ok(destination.max_bytes) };
        let max_bytes = usize::try_from(given).ok().filter(|it| MAX_BYTES_RANGE.contains(it));
        let name = || destination.name.clone();
        max_bytes.ok_or_else(|| DestinationError::MaxBytes { name: name(), given })
    }

    /// Where large bodies go. By default, a message is large if it exceeds `max_bytes`.
    fn claim_check(
        &self,
        name: &str,
        max_bytes: usize,
    ) -> Result<Option<ClaimCheck>, DestinationError> {
        let allowed = |given: u64| {
            let above = usize::try_from(given).ok().filter(|above| *above <= max_bytes);
            above.filter(|_| self.claim_check.is_some()).ok_or_else(|| {
                DestinationError::ClaimCheckAbove { name: name.to_owned(), given, max_bytes }
            })
        };
        let above = self.claim_check_above.map(allowed).transpose()?.unwrap_or(max_bytes);
        let Some(place) = &self.claim_check else { return Ok(None) };
        ClaimCheck::parse(place, above)
            .map(Some)
            .map_err(|source| DestinationError::ClaimCheck { name: name.to_owned(), source })
    }

    fn envelope(&self, name: &str) -> Result<Envelope, DestinationError> {
        let owned = || name.to_owned();
        match (&self.envelope, &self.source) {
            (EnvelopeName::Raw, None) => Ok(Envelope::Raw),
            (EnvelopeName::Raw, Some(_)) => Err(DestinationError::SourceOfRaw { name: owned() }),
            (EnvelopeName::CloudEvents, None) => {
                Ok(Envelope::CloudEvents { source: Source::of_destination(name) })
            }
            (EnvelopeName::CloudEvents, Some(source)) => match Source::parse(source) {
                Ok(source) => Ok(Envelope::CloudEvents { source }),
                Err(source) => Err(DestinationError::Source { name: owned(), source }),
            },
        }
    }
}
