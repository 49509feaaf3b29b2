//! Sends one message from the database, through the wake and the relay, into the stack's own queue.

use std::time::{Duration, Instant};

use outbox_ops::{Finding, MessageSelection, Operation, Probe, Request, Show, Shown};
use outbox_runtime::advice::Command;
use serde_json::json;

use super::functions::invoke;
use super::schedules::recorded_runs;
use super::stack::{Stack, missing};
use crate::backend::Backend;

const SUBJECT: &str = "probe";

/// A wake takes well under a second, or a few with a cold start in a VPC.
const SLOW_WAKE_MS: i64 = 10_000;

/// What starts the run that sends the probe.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trigger {
    Wake,
    Timer,
    /// Nothing would start one soon, so the program invokes the relay.
    Program,
}

impl Trigger {
    fn timeout(self) -> Duration {
        Duration::from_secs(match self {
            Self::Wake => 20,
            Self::Timer => 80,
            Self::Program => 3,
        })
    }

    fn in_words(self) -> &'static str {
        match self {
            Self::Wake => "after a wake",
            Self::Timer => "with the timer's next run",
            Self::Program => "in a run that this command started",
        }
    }
}

/// Also returns the latency in milliseconds, if the probe arrived.
pub(super) async fn send(stack: &Stack, admin: &Backend, is_woken: bool) -> (Finding, Option<i64>) {
    let trigger = match &stack.relay_schedule {
        _ if is_woken => Trigger::Wake,
        // A minute for each source would take too long.
        _ if admin.source().is_some() => Trigger::Program,
        Ok(Some(schedule)) if schedule.fires_every_minute() => Trigger::Timer,
        _ => Trigger::Program,
    };

    let began = Instant::now();
    let latency_ms = match measure_latency(stack, admin, trigger).await {
        Ok(latency_ms) => latency_ms,
        Err(cause) => return (Finding::problem(SUBJECT, cause), None),
    };

    if trigger == Trigger::Wake && !was_woken_since(stack, admin, began).await {
        let advice = format!(
            "the timer sent it, and its wake started no run. Check that the admin function reaches SQS, and see the event source's \
             last result: aws lambda list-event-source-mappings --function-name {}-relay",
            stack.name
        );
        return (Finding::problem(SUBJECT, advice), Some(latency_ms));
    }

    let arrived = format!(
        "it went from the database to the queue in {latency_ms} ms, {}",
        trigger.in_words()
    );
    let finding = if trigger == Trigger::Wake && latency_ms > SLOW_WAKE_MS {
        let doubt = "That is slow for a wake. Verify again, and if it stays so, check the relay's throttles";
        Finding::note(SUBJECT, format!("{arrived}. {doubt}"))
    } else {
        Finding::ok(SUBJECT, arrived)
    };
    (finding, Some(latency_ms))
}

/// The timer may have sent the probe, so its arrival doesn't show that wakes work. A run is
/// recorded only at its end.
async fn was_woken_since(stack: &Stack, admin: &Backend, began: Instant) -> bool {
    let deadline = Instant::now() + Trigger::Wake.timeout();
    while Instant::now() < deadline {
        let woken_seconds =
            recorded_runs(stack, admin).await.ok().and_then(|runs| runs.woken_seconds);
        if woken_seconds.is_some_and(|seconds| seconds <= began.elapsed().as_secs_f64()) {
            return true;
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    false
}

async fn measure_latency(stack: &Stack, admin: &Backend, trigger: Trigger) -> Result<i64, String> {
    let url =
        stack.probe_queue.clone()?.ok_or_else(|| missing(&format!("{}-probe", stack.name)))?;
    let probe = Box::pin(admin.send::<Probe>(Request::Probe {})).await;
    let probe = probe.map_err(|failure| failure.message)?;
    let cause = match arrival(stack, admin, trigger, &url, &probe).await {
        // The two clocks may differ by some milliseconds.
        Ok(Some(sent_ms)) => return Ok((sent_ms - probe.created_ms).max(0)),
        Ok(None) => {
            let seconds = trigger.timeout().as_secs();
            format!("it did not arrive within {seconds} s. {}", why_not(stack, admin, &probe).await)
        }
        Err(cause) => cause,
    };
    if Box::pin(discard(admin, &probe)).await {
        return Err(cause);
    }
    Err(format!(
        "{cause}. The probe is still in the outbox: {}",
        Command::new("show").arg(probe.id)
    ))
}

async fn arrival(
    stack: &Stack,
    admin: &Backend,
    trigger: Trigger,
    url: &str,
    probe: &Probe,
) -> Result<Option<i64>, String> {
    if trigger == Trigger::Program {
        // A helper's run doesn't linger, and is not taken for the timer's.
        let (relay, event) = (format!("{}-relay", stack.name), json!({"outbox": {"helper": true}}));
        let ran = invoke(stack, &relay, event, admin.source()).await;
        ran.map_err(|cause| format!("cannot run the relay: {cause}"))?;
    }
    stack.awaited.arrival(&stack.queues, url, &probe.payload, trigger.timeout()).await
}

/// What `outbox show` says about the probe.
async fn why_not(stack: &Stack, admin: &Backend, probe: &Probe) -> String {
    let show = Request::Show(Show { id: Some(probe.id), ..Show::default() });
    let message = match Box::pin(admin.send::<Shown>(show)).await {
        Ok(shown) => shown.messages.into_iter().next(),
        Err(failure) => return failure.message,
    };

    let log = format!("aws logs tail /aws/lambda/{}-relay", stack.name);
    let Some(message) = message.filter(|it| it.dispatched_at.is_none()) else {
        return "It was sent to another queue, or something else reads this one. Check that no other stack uses this outbox".to_owned();
    };

    if let Some(code) = message.last_error.and_then(|error| error.code) {
        let need = if code.starts_with("connect_") || code == "timeout" {
            "each of the relay's subnets reaches SQS, through a VPC endpoint or NAT".to_owned()
        } else {
            format!("the relay's role may send to {}-probe", stack.name)
        };
        return format!("Sending it failed with {code}. Check that {need}, and see {log}");
    }

    // The first command ends a pause or closes a breaker. If nothing holds the probe back, the log
    // says more than `status`.
    let is_cure =
        |next: &String| message.status == "pending" && *next != Command::new("status").to_string();
    let cure = message.next.into_iter().find(is_cure).unwrap_or(log);
    format!(
        "It waits for {}. Fix the problems above, or run {cure}",
        message.waits_for.join("; ").trim_end_matches('.')
    )
}

/// A probe that stayed would ring the alarm for old messages. Returns whether it is gone from the
/// backlog.
async fn discard(admin: &Backend, probe: &Probe) -> bool {
    let discard = Operation {
        selection: MessageSelection {
            row_ids: Some(vec![probe.id]),
            ..MessageSelection::default()
        },
        pending: true,
        tried: true,
        reason: "the probe of outbox verify did not arrive".to_owned(),
        ..Operation::default()
    };
    let discarded = admin.send::<outbox_ops::Discarded>(Request::Discard(discard.into())).await;
    discarded.is_ok_and(|it| it.skipped == Some(0))
}
