//! Foresees the destinations that would refuse a relay with these settings.

use std::time::Duration;

use outbox::Destinations;
use outbox_runtime::SdkConfig;
use outbox_runtime::aws_access::poller;
use outbox_store::{RefusedTarget, Store};

use super::{Doctor, Finding};
use crate::pause::if_target_is_right;
use crate::words::name_in_words;

impl Doctor {
    /// Compares the targets and endpoints with those that the destinations keep, and writes
    /// nothing. The login needs a relay's rights.
    pub async fn examine_kept_targets(
        store: &Store,
        destinations: &Destinations,
        aws: &SdkConfig,
    ) -> Vec<Finding> {
        let poller = poller(None, Duration::ZERO, destinations, aws);
        let store = store.with_server_timeouts().for_destinations(destinations).with_poller(poller);
        match store.foresee_refusals().await {
            Ok(refusals) => refusals.iter().map(finding).collect(),
            Err(error) => {
                vec![Finding::problem("kept targets", format!("not checked ({})", error.code()))]
            }
        }
    }
}

fn finding(refused: &RefusedTarget) -> Finding {
    let setting = if refused.is_emulated { "AWS_ENDPOINT_URL" } else { "OUTBOX_DESTINATIONS" };
    let mistake = format!("If that is a mistake, correct {setting} or the database");
    let advice = format!(
        "it keeps the target {}, and refuses this relay, which has {}. {}",
        refused.kept_target,
        refused.target_in_words(),
        if_target_is_right(&mistake, refused)
    );
    Finding::problem(format!("destination {}", name_in_words(&refused.destination)), advice)
}
