//! Options that don't fit the target or each other. The rules are in `conflicts.json`, which the
//! deploy command, the CDK construct and the Terraform module follow too.

use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::{EnvelopeName, Given};
use crate::target::{Target, TargetError};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Conflict {
    /// The option that is refused, if it is given.
    option: String,
    /// The values that must all be present: of options, or of the target's `bus`, `topic` and
    /// `fifo`. `null` stands for an option that is not given.
    when: Map<String, Value>,
    /// Completes "the target is".
    problem: String,
    allowed: String,
}

static CONFLICTS: LazyLock<Vec<Conflict>> = LazyLock::new(|| {
    serde_json::from_str(include_str!("conflicts.json"))
        .expect("every test of destinations reads it")
});

impl Given {
    /// `entry` is the JSON that this was read from.
    pub(super) fn check_conflicts(
        &self,
        entry: &RawValue,
        target: &Target,
    ) -> Result<(), TargetError> {
        // A target alone has no options.
        let Ok(given) = serde_json::from_str::<Map<String, Value>>(entry.get()) else {
            return Ok(());
        };

        let (is_topic, is_bus) = match target {
            Target::Queue { .. } => (false, false),
            Target::Topic { .. } => (true, false),
            Target::ClassicBus(_) | Target::CustomBus(_) => (false, true),
        };
        let fact = |name: &str| -> Value {
            match name {
                "bus" => is_bus.into(),
                "topic" => is_topic.into(),
                "fifo" => target.is_fifo().into(),
                // These two have defaults.
                "fair" => self.fair.into(),
                "envelope" if matches!(self.envelope, EnvelopeName::Raw) => "raw".into(),
                "envelope" => "cloudevents".into(),
                _ => given.get(name).cloned().unwrap_or_default(),
            }
        };

        let found = CONFLICTS.iter().find(|Conflict { option, when, .. }| {
            !fact(option).is_null() && when.iter().all(|(name, value)| fact(name) == *value)
        });
        found.map_or(Ok(()), |Conflict { problem, allowed, .. }| {
            Err(TargetError::new(self.target.trim(), problem, allowed))
        })
    }
}
