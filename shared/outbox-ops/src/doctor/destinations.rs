//! Checks every destination against its real queue, topic or bus, for the command line and the
//! relay function.
//!
//! This file makes the requests. The modules below judge the responses and do no I/O.

mod backlog;
mod large;
mod receivers;
mod target;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, future, stream};
use outbox::{Destination, Destinations, StoredBody, Target};
use outbox_publish::{AwsPublisher, Publish};

use super::{Doctor, Finding};
use crate::receivers::ReceiverCheck;
use crate::status::backlog::Backlog;
use crate::words::schema_in_sql;

/// Destinations that are checked at once.
const CONCURRENCY: usize = 8;

/// For reading the receivers of all destinations. A function has a minute for the whole of `doctor`.
const TIME_FOR_RECEIVERS: Duration = Duration::from_secs(15);

/// No body has this name, so an erasure ignores it.
const TEST_OBJECT: &str = "_outbox_verify";

impl Doctor {
    /// Reports messages whose destination is not in the settings.
    pub fn unknown_destinations(backlog: &[Backlog], known: &Destinations) -> Vec<Finding> {
        backlog::judge(backlog, known)
    }

    /// Checks the destinations in the order of their names, without sending a message.
    /// `allowed_bytes` is from [`super::Examined`]. `account` is that of the relay's stack, if it
    /// has one. It is a problem if such a relay may not inspect a queue or bus there.
    pub async fn examine_destinations(
        account: Option<&str>,
        publisher: &AwsPublisher,
        receivers: &ReceiverCheck,
        destinations: &Destinations,
        allowed_bytes: Option<&BTreeMap<String, usize>>,
        schema: &str,
    ) -> Vec<Finding> {
        let deadline = Instant::now() + TIME_FOR_RECEIVERS;
        let judged = destinations.iter().map(|destination| async {
            let inspected = publisher.examine(&destination.target);
            let send_check = publisher.check_send_permission(&destination.target);
            let of_bucket = Box::pin(examine_bucket(publisher, destination, account.is_some()));
            let (inspected, send_check, of_bucket) =
                future::join3(inspected, send_check, of_bucket).await;

            let ungranted =
                account.and_then(|account| target::ungranted(destination, &inspected, account));
            let mut findings = match ungranted {
                Some(problem) => vec![problem],
                None => target::judge(destination, &inspected, &send_check),
            };
            if let (Err(_), Some(source)) = (&inspected, destinations.source()) {
                findings.extend(target::custom_bus_of_source(destination, source));
            }

            if let Ok(properties) = &inspected
                && properties.unusable_state.is_none()
                && let time = deadline.saturating_duration_since(Instant::now())
                && let Some(read) = Box::pin(receivers.read(destination, time)).await
            {
                let gap = read.gap().filter(|_| !read.is_read_to_end());
                findings.extend(receivers::judge(destination, properties, read.list(), gap));
            }

            findings.extend(of_bucket);
            findings.extend(allowed_bytes.and_then(|allowed| {
                let allowed = allowed.get(&destination.name).copied();
                let inspected = inspected.as_ref().ok();
                let real = inspected.and_then(|it| target::real_max_bytes(&destination.target, it));
                large::judge_producers(destination, real, allowed, &schema_in_sql(schema))
            }));
            findings
        });

        let judged: Vec<_> = stream::iter(judged).buffered(CONCURRENCY).collect().await;
        judged.into_iter().flatten().collect()
    }

    /// Reports a relay that can't connect to its stack's probe queue. That is only a note if
    /// nothing else needs SQS.
    pub async fn examine_probe_queue(
        publisher: &AwsPublisher,
        url: &str,
        destinations: &Destinations,
        has_wakes: bool,
    ) -> Option<Finding> {
        let failure = publisher.check_send_permission(&Target::parse(url).ok()?).await.err()?;
        let has_queues = destinations.iter().any(|it| match it.target {
            Target::Queue { .. } => true,
            Target::Topic { .. } | Target::ClassicBus(_) | Target::CustomBus(_) => false,
        });
        target::no_route_to_probe_queue(&failure, has_wakes || has_queues)
    }
}

/// A stack's relay may not list or read objects, so nothing but a write shows that its grant, key
/// and route work.
async fn examine_bucket(
    publisher: &AwsPublisher,
    destination: &Destination,
    is_in_stack: bool,
) -> Vec<Finding> {
    let Some(claim_check) = &destination.claim_check else { return Vec::new() };
    let (finding, is_there) = if is_in_stack {
        let key = claim_check.location.key(TEST_OBJECT);
        let empty = StoredBody { key, content_type: "text/plain".to_owned(), body: String::new() };
        let stored = publisher.store(claim_check, empty).await;
        (large::judge_upload(destination, claim_check, &stored), stored.is_ok())
    } else {
        let looked = publisher.look_at_bucket(claim_check).await;
        (large::judge_bucket(destination, claim_check, &looked), looked.is_ok())
    };
    let mut findings = vec![finding];
    if is_there {
        match publisher.lifecycle(claim_check).await {
            Ok(rules) => findings.extend(large::judge_lifecycle(destination, claim_check, &rules)),
            Err(failure) => {
                findings.push(large::unread_lifecycle(destination, claim_check, &failure));
            }
        }
    }
    findings
}
