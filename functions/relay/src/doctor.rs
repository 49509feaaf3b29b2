//! `{"command": "doctor"}`: the checks of `outbox doctor`, with the relay's own login, role and
//! network.
//!
//! The admin function can't make them, because it may not send. A failure is a finding, so it
//! doesn't trip the relay's alarms.

use std::time::{Duration, Instant};

use outbox_ops::{Diagnosis, Doctor, Finding, ReceiverCheck, VerbError};
use outbox_publish::AwsPublisher;
use outbox_runtime::settings::{probe_queue, wake_queue};
use outbox_runtime::{SdkConfig, Settings, describe};
use outbox_store::{Login, PROBE_DESTINATION, Store};
use outbox_wake::WakeQueue;

const REPLY_MARGIN: Duration = Duration::from_millis(500);

pub(crate) async fn examine(
    store: &Store,
    settings: &Settings,
    aws: &SdkConfig,
    deadline: Instant,
) -> Diagnosis {
    let mut findings = Vec::new();
    let time = deadline.saturating_duration_since(Instant::now() + REPLY_MARGIN);
    let checks = Box::pin(check(store, settings, aws, &mut findings));
    if tokio::time::timeout(time, checks).await.is_err() {
        let advice = "the function's time ran out before all checks were done. Check that its \
                      subnets reach the database and each destination's service";
        findings.push(Finding::problem("network", advice));
    }
    findings.into()
}

async fn check(store: &Store, settings: &Settings, aws: &SdkConfig, findings: &mut Vec<Finding>) {
    if !settings.relay.enabled {
        findings.push(Finding::note("relay", "OUTBOX_ENABLED is false, so runs send nothing"));
    }

    let destinations = &settings.relay.destinations;
    let mut allowed_bytes = None;
    let examined = Doctor::examine_as(store, Some(Login::Relay)).await;
    let has_database = examined.is_ok();
    match examined {
        Ok(examined) => {
            findings.extend(examined.findings);
            let mut backlog = examined.backlog;
            backlog.retain(|of| of.destination != PROBE_DESTINATION);
            findings.extend(Doctor::unknown_destinations(&backlog, destinations));
            // The limits were read only if the login has all of a relay's rights.
            if examined.allowed_bytes.is_some() {
                findings.extend(Doctor::examine_kept_targets(store, destinations, aws).await);
            }
            allowed_bytes = examined.allowed_bytes;
        }
        Err(VerbError::Store(error)) => {
            let cause = describe(&settings.database, &error);
            findings.push(Finding::problem("database", cause.to_string()));
        }
        Err(error) => findings.push(Finding::problem("database", error.to_string())),
    }

    let (publisher, receivers) = (AwsPublisher::new(aws), ReceiverCheck::with_aws(aws));
    let allowed = allowed_bytes.as_ref();
    let schema = &settings.schema;
    // Only a stack has a probe queue, and its URL ends in ACCOUNT/NAME.
    let probe_queue = probe_queue();
    let account = probe_queue.as_ref().and_then(|url| url.rsplit('/').nth(1));
    let (of_destinations, of_probe_queue) = tokio::join!(
        Doctor::examine_destinations(
            account,
            &publisher,
            &receivers,
            destinations,
            allowed,
            schema
        ),
        async {
            let url = probe_queue.as_ref()?;
            Doctor::examine_probe_queue(&publisher, url, destinations, wake_queue().is_some()).await
        }
    );
    findings.extend(of_destinations.into_iter().chain(of_probe_queue));

    if let Some(url) = wake_queue() {
        let queue = WakeQueue::new(&outbox_runtime::with_fresh_connections(aws), url);
        findings.push(Doctor::examine_wake_queue(&queue).await);
    }
    if has_database {
        findings.extend(receivers.examine(store, destinations).await);
    }
}
