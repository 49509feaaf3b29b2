//! What the relay sends to SQS, SNS, `EventBridge` and S3, and how it reads their responses.

mod attribute_limit;
mod cloud_events;
mod eventbridge;
mod large_messages;
mod message_shapes;
pub(crate) mod missing_credentials;
mod publish;
mod receivers;
