//! A stack's resources, found by their names, and the checks that need only one of them.

use std::time::{Duration, Instant};

use aws_sdk_lambda::config::timeout::TimeoutConfig;
use outbox_ops::{Failure, Finding, messages_in_words};
use outbox_publish::stack::{StackQueues, aws_failure};
use outbox_runtime::SdkConfig;

use super::awaited::AwaitedProbes;
use super::schedule::{self, StackSchedule};
use crate::backend::Backend;
use outbox_runtime::aws_access::sign_in;

/// A function's doctor may use the whole of the relay's timeout.
const CALL_TIME: Duration = Duration::from_secs(100);

/// A resource, nothing if it doesn't exist, or why AWS didn't say.
pub(super) type Described<T> = Result<Option<T>, String>;

pub(super) struct Stack {
    pub(super) name: String,
    pub(super) began: Instant,
    pub(super) aws: SdkConfig,
    pub(super) admin: Backend,
    pub(super) lambda: aws_sdk_lambda::Client,
    pub(super) queues: StackQueues,
    pub(super) awaited: AwaitedProbes,
    pub(super) probe_queue: Described<String>,
    pub(super) relay_schedule: Described<StackSchedule>,
    pub(super) purge_schedule: Described<StackSchedule>,
    failure_queue: Described<String>,
    wake_queue: Described<String>,
}

impl Stack {
    pub(super) async fn find(name: &str) -> Result<Self, Failure> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        // The value is not shown, because it may be a database URL.
        if name.is_empty() || name.len() > 64 || !name.chars().all(is_allowed) {
            return Err(Failure::usage(
                "that is not a stack's name. Give the name or the NamePrefix, in letters, digits, - and _",
            ));
        }

        let began = Instant::now();
        let timeouts = TimeoutConfig::builder().connect_timeout(Duration::from_secs(5));
        let aws = (sign_in(Some("the stack")).await?.into_builder())
            .timeout_config(timeouts.operation_timeout(CALL_TIME).build())
            .build();

        let (queues, scheduler) = (StackQueues::new(&aws), aws_sdk_scheduler::Client::new(&aws));
        let queue = async |kind| queues.find(&format!("{name}-{kind}")).await;
        let (failure_queue, wake_queue, probe_queue, relay_schedule, purge_schedule) = tokio::join!(
            queue("failures"),
            queue("wake"),
            queue("probe"),
            schedule::find(&scheduler, name, "relay"),
            schedule::find(&scheduler, name, "purge"),
        );

        let stack = Self {
            name: name.to_owned(),
            began,
            admin: Backend::open(Some(&format!("{name}-admin"))).await?,
            lambda: aws_sdk_lambda::Client::new(&aws),
            aws,
            queues,
            awaited: AwaitedProbes::default(),
            probe_queue,
            relay_schedule,
            purge_schedule,
            failure_queue,
            wake_queue,
        };

        let lacks_probe_queue = stack.probe_queue == Ok(None);
        match (&stack.failure_queue, &stack.relay_schedule) {
            // A policy for one stack may deny the look-up of another name's schedule.
            (Ok(None), Ok(None) | Err(_)) if lacks_probe_queue => Err(Failure::usage(format!(
                "there is no stack {name} in {}: check AWS_PROFILE and AWS_REGION. Give the name that the functions' names \
                 begin with, such as shop for shop-relay",
                stack.region()
            ))),
            (Err(cause), Err(_)) => Err(Failure::unreachable(format!(
                "cannot look up the stack {name} in {}: {cause}",
                stack.region()
            ))),
            _ => Ok(stack),
        }
    }

    pub(super) fn region(&self) -> String {
        self.aws.region().map_or_default(ToString::to_string)
    }

    /// Whether the wake queue starts the relay. A stack without wake-ups has no finding.
    pub(super) async fn check_wake_source(&self) -> Option<Finding> {
        const SUBJECT: &str = "wake source";
        let problem = |advice: String| Some(Finding::problem(SUBJECT, advice));
        match &self.wake_queue {
            Ok(queue) => _ = queue.as_ref()?,
            Err(cause) => return problem(cause.clone()),
        }

        let Self { name, .. } = self;
        let list = self.lambda.list_event_source_mappings().function_name(format!("{name}-relay"));
        let listed = match Box::pin(list.into_paginator().items().send().try_collect()).await {
            Ok(listed) => listed,
            Err(error) => return problem(aws_failure("lambda:ListEventSourceMappings", &error)),
        };

        let queue = format!(":{name}-wake");
        let source =
            listed.iter().find(|it| it.event_source_arn().is_some_and(|arn| arn.ends_with(&queue)));
        let Some(source) = source else {
            return problem(format!(
                "{name}-relay has no event source for {name}-wake, so messages wait for the timer. Deploy with wake-ups off, \
                 and then on again"
            ));
        };

        match source.state().unwrap_or_default() {
            "Enabled" => Some(Finding::ok(SUBJECT, format!("{name}-wake starts the relay"))),
            "Disabled" | "Disabling" => problem(format!(
                "it is disabled, so messages wait for the timer. Run aws lambda update-event-source-mapping --enabled \
                 --region {} --uuid {}",
                self.region(),
                source.uuid().unwrap_or_default()
            )),
            state => problem(format!("its state is {state}: verify again in a minute")),
        }
    }

    pub(super) async fn check_failure_queue(&self) -> Finding {
        const SUBJECT: &str = "failure queue";
        let url = match &self.failure_queue {
            Ok(Some(url)) => url,
            Ok(None) => {
                return Finding::problem(SUBJECT, missing(&format!("{}-failures", self.name)));
            }
            Err(cause) => return Finding::problem(SUBJECT, cause),
        };
        match self.queues.count(url).await {
            Ok(0) => Finding::ok(SUBJECT, "it is empty"),
            Ok(n_messages) => Finding::problem(
                SUBJECT,
                format!(
                    "it has {} about runs that failed. Read them with aws sqs receive-message, and fix the cause. Then run \
                     aws sqs purge-queue --region {} --queue-url {url}",
                    messages_in_words(n_messages),
                    self.region()
                ),
            ),
            Err(cause) => Finding::problem(SUBJECT, cause),
        }
    }
}

/// The advice for a resource that was deleted behind the back of the deploy tool.
pub(super) fn missing(what: &str) -> String {
    format!(
        "{what} does not exist. Create it again: terraform apply does that, and CloudFormation's drift detection shows what it was"
    )
}
