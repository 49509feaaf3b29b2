//! The names of spans and their attributes, shared by the code, the manual and the tests.
//!
//! They follow OpenTelemetry's semantic conventions for messaging. Our own names start with
//! `outbox.`. `make docs` lists the spans in `docs/reference/metrics.md`.

/// The version of the semantic conventions that the names are taken from. Messaging is in
/// development there.
pub const CONVENTIONS: &str = "1.45.0";

/// One kind of span.
#[derive(Debug, PartialEq, Eq)]
pub struct SpanKind {
    /// Its name; `{destination}` stands for the logical name of one.
    pub name: &'static str,
    /// OpenTelemetry's kind.
    pub kind: &'static str,
    /// The attributes that it may have.
    pub attributes: &'static [&'static str],
    /// What it covers, in one sentence.
    pub about: &'static str,
}

/// Names of attributes.
pub mod attribute {
    /// `aws_sqs`, `aws.sns` or `aws.eventbridge`.
    pub const SYSTEM: &str = "messaging.system";
    /// `send` to a queue, `publish` to a topic.
    pub const OPERATION_NAME: &str = "messaging.operation.name";
    /// `send`.
    pub const OPERATION_TYPE: &str = "messaging.operation.type";
    /// The logical name of the destination.
    pub const DESTINATION: &str = "messaging.destination.name";
    /// Messages of a request or a claim; left out for a request of one.
    pub const MESSAGE_COUNT: &str = "messaging.batch.message_count";
    /// The broker's id of the message, if it is the only one and was accepted.
    pub const MESSAGE_ID: &str = "messaging.message.id";
    /// The queue.
    pub const QUEUE_URL: &str = "aws.sqs.queue.url";
    /// The topic.
    pub const TOPIC_ARN: &str = "aws.sns.topic.arn";
    /// The broker's id of the request.
    pub const REQUEST_ID: &str = "aws.request_id";
    /// Why it failed, as a code of few values; only on failure.
    pub const ERROR_TYPE: &str = "error.type";
    /// Lambda's id of the invocation.
    pub const INVOCATION_ID: &str = "faas.invocation_id";
    /// Whether the invocation is the first of its container.
    pub const COLD_START: &str = "faas.coldstart";
    /// The token of the claim.
    pub const CLAIM_TOKEN: &str = "outbox.claim.token";
}

use attribute as a;

/// One request to a target, with a link to the context that each of its messages was created in.
pub const SEND: SpanKind = SpanKind {
    name: "send {destination}",
    kind: "CLIENT",
    attributes: &[
        a::SYSTEM,
        a::OPERATION_NAME,
        a::OPERATION_TYPE,
        a::DESTINATION,
        a::MESSAGE_COUNT,
        a::MESSAGE_ID,
        a::QUEUE_URL,
        a::TOPIC_ARN,
        a::REQUEST_ID,
        a::ERROR_TYPE,
    ],
    about: "One request to SQS, SNS or EventBridge, including retries. Links to each message's `traceparent`.",
};

/// A run of the relay.
pub const RUN: SpanKind = SpanKind {
    name: "outbox run",
    kind: "INTERNAL",
    attributes: &[a::INVOCATION_ID, a::COLD_START, a::ERROR_TYPE],
    about: "One relay run. The root span.",
};

/// One statement that leases messages.
pub const CLAIM: SpanKind = SpanKind {
    name: "outbox claim",
    kind: "INTERNAL",
    attributes: &[a::MESSAGE_COUNT, a::CLAIM_TOKEN, a::ERROR_TYPE],
    about: "One statement that leases messages.",
};

/// The marks of a claim, with all tries.
pub const MARK: SpanKind = SpanKind {
    name: "outbox mark",
    kind: "INTERNAL",
    attributes: &[a::MESSAGE_COUNT, a::CLAIM_TOKEN, a::ERROR_TYPE],
    about: "Recording the outcomes, including retries.",
};

/// All kinds of spans, in the order of `docs/reference/metrics.md`.
pub const SPANS: &[&SpanKind] = &[&RUN, &CLAIM, &SEND, &MARK];
