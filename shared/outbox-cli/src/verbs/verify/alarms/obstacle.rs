//! What may stop a notification on its way from an alarm to a subscriber.

use super::policy::{Decision, ServiceCall};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    /// The notification counts as lost. The text has the cause and the cure.
    Certain(String),
    /// The text says what could not be checked.
    Possible(String),
}

impl Obstacle {
    /// `None` for a resource without a policy, which admits no service.
    pub(super) fn in_policy(policy: Option<&str>, call: &ServiceCall<'_>) -> Option<Self> {
        let ServiceCall { service, action, resource, .. } = call;
        Some(match policy.map_or(Decision::NotAllowed, |policy| call.decide(policy)) {
            Decision::Allowed => return None,
            Decision::NotAllowed => Self::Certain(format!(
                "the policy of {resource} doesn't allow {action} for the service {service}. Add a statement that does, \
                 or correct its conditions"
            )),
            Decision::Denied => Self::Certain(format!(
                "the policy of {resource} denies {action} to the service {service}. Exempt it from that denial"
            )),
            Decision::Unknown(part) => {
                Self::Possible(format!("could not evaluate {part} in the policy of {resource}"))
            }
        })
    }

    /// Other services may not use a key that AWS manages. A key's own policy is not read.
    pub(super) fn in_key(key: &str, resource: &str, service: &str) -> Self {
        let grant = format!("kms:Decrypt and kms:GenerateDataKey* for {service}");
        if key.contains("alias/aws/") {
            Self::Certain(format!(
                "{resource} refuses notifications, because its key is {key}. Use no key, or your own that allows {grant}"
            ))
        } else {
            Self::Possible(format!("{resource} has the key {key}, whose policy must allow {grant}"))
        }
    }

    pub(super) fn is_certain(&self) -> bool {
        matches!(self, Self::Certain(_))
    }
}
