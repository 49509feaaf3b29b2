//! Destinations that many sources share. Their JSON may contain `{source}`, which stands for each
//! source's name.
//!
//! A *source* is one of many outboxes that a relay serves.

use std::sync::Arc;

use super::{DestinationError, Destinations, Pairs};

const PLACEHOLDER: &str = "{source}";

/// Stands in for a name while the JSON is checked.
const SAMPLE: &str = "source";

#[derive(Clone, Debug)]
pub(super) struct Shared {
    json: Arc<str>,
    /// `None` until a source is chosen.
    source: Option<String>,
}

impl Destinations {
    /// Reads destinations for many sources. Send only to those that [`Destinations::for_source`]
    /// makes of them.
    pub fn shared_from_json(json: &str) -> Result<Self, DestinationError> {
        if json.contains("${source}") || json.contains("%{source}") {
            let problem = format!("write {PLACEHOLDER} without a $ or % before it");
            return Err(DestinationError::Malformed { problem });
        }
        let destinations = Self::from_json(&json.replace(PLACEHOLDER, SAMPLE))?;
        // Each name is a metric, so their number must not grow with the sources.
        if serde_json::from_str(json)
            .is_ok_and(|Pairs(given)| given.iter().any(|(name, _)| name.contains(PLACEHOLDER)))
        {
            let problem =
                format!("{PLACEHOLDER} can be part of a target, but not of a destination's name");
            return Err(DestinationError::Malformed { problem });
        }
        Ok(Self { shared: Some(Shared { json: json.into(), source: None }), ..destinations })
    }

    /// The destinations of one source, whose name has only letters, digits, `-` and `_`. Its large
    /// bodies get a folder of their own, because two sources may use the same ids.
    ///
    /// # Errors
    /// If a target is invalid with that name in it.
    pub fn for_source(&self, name: &str) -> Result<Self, DestinationError> {
        let Some(Shared { json, .. }) = &self.shared else { return Ok(self.clone()) };
        let mut destinations = Self::from_json(&json.replace(PLACEHOLDER, name))?;
        for destination in destinations.by_name.values_mut().map(Arc::make_mut) {
            destination.outbox_source = Some(name.to_owned());
            if let Some(claim_check) = &mut destination.claim_check {
                claim_check.location = claim_check.location.folder(name);
            }
        }
        let shared = Shared { json: Arc::clone(json), source: Some(name.to_owned()) };
        Ok(Self { shared: Some(shared), ..destinations })
    }

    /// The source that these destinations were made for, which its messages name.
    pub fn source(&self) -> Option<&str> {
        self.shared.as_ref()?.source.as_deref()
    }

    /// The same destinations, whichever source is chosen, if any.
    pub(super) fn for_any_source(&self) -> Self {
        self.for_source(SAMPLE).expect("the JSON was checked with this name")
    }

    pub(super) fn await_a_source(&self) -> bool {
        self.shared.is_some() && self.source().is_none()
    }

    /// Reads other JSON for the same purpose: for a single outbox, for all sources, or for this
    /// source.
    pub fn reread(&self, json: &str) -> Result<Self, DestinationError> {
        match (&self.shared, self.source()) {
            (None, _) => Self::from_json(json),
            (Some(_), None) => Self::shared_from_json(json),
            (Some(_), Some(name)) => Self::shared_from_json(json)?.for_source(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Destination, Target};

    const JSON: &str = r#"{"orders": {"target": "arn:aws:sqs:eu-west-1:123456789012:orders-{source}.fifo",
                                      "claim_check": "s3://bodies/outbox"}}"#;

    #[test]
    fn a_source_gets_its_own_target_and_its_own_folder_for_bodies() {
        let shared = Destinations::shared_from_json(JSON).unwrap();
        assert!(shared.source().is_none() && shared.get("orders").is_none());
        let of_acme = shared.for_source("acme").unwrap();
        for destinations in [&of_acme, &of_acme.reread(JSON).unwrap()] {
            let orders = destinations.get("orders").unwrap();
            let queue = Target::parse("arn:aws:sqs:eu-west-1:123456789012:orders-acme.fifo");
            assert_eq!((destinations.source(), &orders.target), (Some("acme"), &queue.unwrap()));
            let bodies = &orders.claim_check.as_ref().unwrap().location;
            assert_eq!(bodies.to_string(), "s3://bodies/outbox/acme");
        }
    }

    #[test]
    fn every_destination_of_a_source_names_it_even_one_that_was_added() {
        let shared = Destinations::shared_from_json(JSON).unwrap();
        let probe = Destination::new("probe", Target::parse("arn:aws:sqs:r:1:q").unwrap());
        for source in ["acme", "globex"] {
            let all = shared.for_source(source).unwrap().with(probe.clone()).unwrap();
            let named: Vec<_> = all.iter().map(|it| it.outbox_source.as_deref()).collect();
            assert_eq!(named, [Some(source); 2]);
        }
    }

    /// Each string option of a destination, with `HERE` where a placeholder could be.
    const TEXTS: [&str; 9] = [
        r#""target": "https://sqs.eu-west-1.amazonaws.com/123456789012/orders-HERE""#,
        r#""target": "https://sqs.eu-west-1.amazonaws.com/HERE/orders""#,
        r#""target": "https://sqs.HERE.amazonaws.com/123456789012/orders""#,
        r#""target": "arn:aws:sns:eu-west-1:123456789012:orders-HERE""#,
        r#""target": "arn:aws:sqs:eu-west-1:1:q", "claim_check": "s3://bodies/HERE""#,
        r#""target": "arn:aws:sqs:eu-west-1:1:q", "claim_check": "s3://bodies-HERE""#,
        r#""target": "arn:aws:sqs:eu-west-1:1:q", "envelope": "cloudevents", "source": "/shop/HERE""#,
        r#""target": "arn:aws:events:eu-west-1:123456789012:event-bus/b", "source": "shop.HERE""#,
        r#""target": "arn:aws:events:eu-west-1:123456789012:event-bus/b", "detail_type": "Of HERE""#,
    ];

    fn filled(text: &str, with: &str) -> String {
        format!(r#"{{"orders": {{{}}}}}"#, text.replace("HERE", with))
    }

    #[test]
    fn a_wrong_placeholder_is_refused_in_every_option_at_the_start_and_at_a_reload() {
        let wrong = "{tenant} {Source} {source source} {{source}} ${source} a${source} %{source} \
                     ${TENANT} $source $(source) <source> %TENANT_ID%";
        for text in TEXTS {
            let right = filled(text, PLACEHOLDER);
            let in_force = Destinations::shared_from_json(&right).unwrap();
            assert!(Destinations::from_json(&right).is_err(), "{right}");
            for json in wrong.split(' ').map(|placeholder| filled(text, placeholder)) {
                assert!(Destinations::from_json(&json).is_err(), "{json}");
                assert!(Destinations::shared_from_json(&json).is_err(), "{json}");
                assert!(in_force.reread(&json).is_err(), "{json}");
            }
        }
    }

    #[test]
    fn text_that_only_resembles_a_placeholder_is_accepted() {
        Destinations::from_json(r#"{"a": "http://[::1]:4566/queue/1/a_b.fifo/"}"#).unwrap();
        let [.., detail_type] = TEXTS;
        for text in
            ["Order$Paid", "Event<Order>", "< $5", "10% off", "%C3%A4", "GET /resource/{id}"]
        {
            Destinations::from_json(&filled(detail_type, text)).unwrap();
        }
    }

    #[test]
    fn the_placeholder_is_refused_without_sources_and_in_a_name() {
        assert!(Destinations::from_json(JSON).is_err());
        let named = Destinations::shared_from_json(&JSON.replacen("orders", "to-{source}", 1));
        assert!(named.unwrap_err().to_string().contains("not of a destination's name"));
    }
}
