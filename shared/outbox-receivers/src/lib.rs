//! Who would receive a message: a topic's subscriptions, a Classic bus's rules, or a Custom Event
//! Bus's subscribers.
//!
//! This crate is internal: any release may change it. It never publishes, and no answer contains a
//! value of a message.
//!
//! ```text
//! Receivers::read      read.rs      limits on calls and time; read/ has a file for each kind of target
//!   -> Receiver        receiver.rs  one receiver's state and filters
//! Receivers::check
//!   -> Parts           parts.rs     a message as the JSON that filters see
//!   -> ReceiverFilter  filter.rs    our own matcher, without I/O
//!   -> Rules::confirm  read/bus.rs  AWS's test of a rule, which overrules our matcher
//!   -> Reception       verdict.rs   the answers
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod filter;
mod parts;
mod read;
mod receiver;
mod verdict;

use std::time::Duration;

use outbox::{Destination, Target, Wire};

pub use aws_config::SdkConfig;
pub use receiver::{Delivery, Receiver, Subscription};
pub use verdict::{Answer, Audience, Field, Inactive, Miss, Place, Reception, Verdict};

use crate::parts::Parts;
use crate::read::bus::Rules;
use crate::read::{Deadline, ListedItems, custom_bus, topic};

/// The receivers of one topic or bus.
pub struct Receivers {
    listing: ListedItems<Receiver>,
    region: String,
    /// Only a Classic bus needs further calls for a message.
    rules: Option<Box<Rules>>,
}

impl Receivers {
    /// Reads a destination's receivers. A queue has none, and gives `None`.
    ///
    /// `within` limits the calls of this method and of all later checks together. Anything that
    /// can't be read becomes "can't tell".
    pub async fn read(
        aws: &SdkConfig,
        destination: &Destination,
        within: Duration,
    ) -> Option<Self> {
        let region = destination.target.region()?;
        let aws = || read::config_for(aws, region);
        let deadline = Deadline::after(within);
        let (listing, rules) = match &destination.target {
            Target::Queue { .. } => return None,
            Target::Topic { arn, .. } => (Box::pin(topic::read(&aws(), arn, deadline)).await, None),
            Target::ClassicBus(bus) => {
                let mut rules = Box::new(Rules::new(&aws(), bus, deadline));
                (Box::pin(rules.read(bus)).await, Some(rules))
            }
            Target::CustomBus(bus) => {
                (Box::pin(custom_bus::read(&aws(), &bus.arn, deadline)).await, None)
            }
        };
        Some(Self { listing, region: region.to_owned(), rules })
    }

    /// The receivers that were found.
    pub fn list(&self) -> &[Receiver] {
        &self.listing.items
    }

    /// Why there may be more receivers than were found.
    pub fn gap(&self) -> Option<&str> {
        self.listing.gap.as_deref()
    }

    /// Whether the list was read to its end. It may still lack other accounts' receivers.
    pub fn is_read_to_end(&self) -> bool {
        self.listing.is_read_to_end
    }

    /// Says for each receiver whether it would get the message.
    pub async fn check(&mut self, message: &Wire) -> Reception {
        let parts = Parts::of(message, &self.region);
        let mut answers = Vec::new();
        for receiver in &self.listing.items {
            let mut verdict = receiver.judge(&parts);
            if let Some(rules) = &mut self.rules {
                verdict = Box::pin(rules.confirm(receiver, &parts, verdict)).await;
            }
            answers.push(Answer { receiver: receiver.name.clone(), verdict });
        }
        Reception { answers, gap: self.listing.gap.clone() }
    }
}
