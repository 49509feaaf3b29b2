//! Give-up: makes one consumer skip messages that keep failing, by writing their inbox rows.
//!
//! A request does a few seconds' work. If its reply has messages `left`, the same request with the
//! reply's `counted` and `operation` goes on.

use std::collections::BTreeSet;
use std::time::Duration;

use macro_rules_attribute::derive;
use outbox_runtime::advice::Command;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, Store};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::Instant;
use uuid::Uuid;

use crate::failure::VerbError;
use crate::json::is_default;

/// Messages in one transaction. Deliveries of these wait until it ends.
const BATCH: usize = 200;

/// No batch starts after this, so that an invocation of the admin function never times out.
const STEP_TIME: Duration = Duration::from_secs(3);

/// The types and errors that a count lists.
const MOST_CAUSES: usize = 20;

/// Which of a consumer's failing messages are meant. A message must match every filter.
#[serde_with::apply(Option => #[serde(default, skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct FailureSelection {
    /// The consumer that is to skip them, as `outbox status` names it
    #[cfg_attr(feature = "args", arg(long, value_name = "NAME"))]
    pub consumer: String,
    /// Only this message. One without a message_id goes by its id in SQS
    #[expect(clippy::doc_markdown, reason = "help shows names as they are, without backticks")]
    #[cfg_attr(feature = "args", arg(long, value_name = "UUID"))]
    pub message_id: Option<Uuid>,
    /// Only this message type
    #[serde(alias = "type")]
    #[cfg_attr(feature = "args", arg(long = "type", value_name = "TYPE"))]
    pub message_type: Option<String>,
    /// Only this last error: its class, SQLSTATE or code
    #[cfg_attr(feature = "args", arg(long, value_name = "CODE"))]
    pub code: Option<String>,
    /// Only messages from this source, if the consumer serves many outboxes
    #[cfg_attr(feature = "args", arg(long, value_name = "SOURCE"))]
    pub sent_by: Option<String>,
}

impl FailureSelection {
    /// Two sources may use the same message id, so it takes both.
    pub(crate) fn one(consumer: String, message_id: Uuid, sent_by: Option<String>) -> Self {
        let sent_by = sent_by.filter(|source| !source.is_empty());
        Self { consumer, message_id: Some(message_id), sent_by, ..Self::default() }
    }

    /// The command that gives these up. It counts them and asks first.
    pub(crate) fn command(&self) -> Command {
        let message_id = self.message_id.map(|id| id.to_string());
        let filters = [
            ("message-id", &message_id),
            ("type", &self.message_type),
            ("code", &self.code),
            ("sent-by", &self.sent_by),
        ];
        let command = Command::new("give-up").option("consumer", &self.consumer);
        let given = filters.into_iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
        given
            .fold(command, |command, (name, value)| command.option(name, value))
            .because("can't be handled")
    }
}

/// Which messages to give up, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GiveUp {
    /// The messages.
    #[serde(flatten)]
    pub selection: FailureSelection,
    /// Only count them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dry_run: bool,
    /// Why, for the audit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reason: String,
    /// The `counted` of an earlier reply. It leaves out the messages that began to match later.
    #[serde(default, skip_serializing_if = "is_default")]
    pub counted: Option<i64>,
    /// The `operation` of the reply to the last step.
    #[serde(default, skip_serializing_if = "is_default")]
    pub operation: Option<Uuid>,
}

/// The reply to a give-up, or to its dry run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct GivenUp {
    /// The failing messages that matched.
    pub matched: u64,
    /// Their most frequent types and errors.
    pub causes: Vec<FailureCause>,
    /// Those that were given up. The others are `left`, or a handler has finished them meanwhile.
    pub given_up: u64,
    /// Those that a handler was working on, or for which the time ran out.
    pub left: u64,
    /// When they were counted, in microseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counted: Option<i64>,
    /// The operation's id in `outbox.audit`. A dry run has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Uuid>,
}

/// How many of the matches have one type and one error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[expect(missing_docs, reason = "the columns of outbox.failing, and their count")]
pub struct FailureCause {
    pub message_type: Option<String>,
    pub error_type: Option<String>,
    pub messages: i64,
}

impl GiveUp {
    /// Checks that it has no empty filter. Unless it only counts, it needs a
    /// filter and a reason.
    pub fn check(&self) -> Result<(), VerbError> {
        let FailureSelection { message_id, message_type, code, sent_by, .. } = &self.selection;
        let has_filter = message_id.is_some() || message_type.is_some() || code.is_some();
        let problem = if [message_type, code, sent_by].into_iter().flatten().any(String::is_empty) {
            "a filter is empty: give it a value, or leave it out"
        } else if !self.dry_run && !has_filter {
            "select the messages by `message_id`, `message_type` or `code`"
        } else if !self.dry_run && self.reason.trim().is_empty() {
            "giving a message up needs a reason for the audit log, for example `reason` \"order is void\""
        } else {
            return Ok(());
        };
        Err(VerbError::Usage(problem.to_owned()))
    }

    pub(crate) async fn step(&self, store: &Store, actor: &str) -> Result<GivenUp, VerbError> {
        self.check()?;
        store.check_version().await?;
        let counted = match self.counted {
            Some(counted) => counted,
            None => store.query(sql!("selection/now.sql")).await?,
        };
        let FailureSelection { consumer, message_id, message_type, code, sent_by } =
            &self.selection;
        let find = sql!(
            "give_up/failures_to_give_up.sql",
            consumer,
            message_id,
            message_type,
            code,
            sent_by,
            counted
        );
        let rows: Vec<Row> = store.guarded(find).await?;
        if message_id.is_some() {
            check_one_source(&rows)?;
        }
        let mut ids: Vec<Uuid> =
            rows.iter().flat_map(|row| row.get::<_, Vec<Uuid>>("inbox_ids")).collect();
        let mut reply = GivenUp {
            matched: ids.len() as u64,
            causes: rows.iter().take(MOST_CAUSES).map(FailureCause::from_row).collect(),
            given_up: 0,
            left: 0,
            counted: Some(counted),
            operation: None,
        };
        if !self.dry_run {
            reply.operation = Some(self.operation.unwrap_or_else(Uuid::new_v4));
            // Busy messages can use up a step's time, so each step must start with other messages.
            fastrand::shuffle(&mut ids);
            self.take(store, actor, &ids, &mut reply).await?;
        }
        Ok(reply)
    }

    async fn take(
        &self,
        store: &Store,
        actor: &str,
        ids: &[Uuid],
        reply: &mut GivenUp,
    ) -> Result<(), Error> {
        let (consumer, reason) = (&self.selection.consumer, &self.reason);
        let mut selection = json!(self.selection);
        selection["operation"] = json!(reply.operation);
        let deadline = Instant::now() + STEP_TIME;

        reply.left = reply.matched;
        for batch in ids.chunks(BATCH) {
            let give_up = sql!("give_up/give_up.sql", consumer, batch, actor, selection, reason);
            let (n_given_up, n_busy): (i64, i64) = match store.guarded(give_up).await {
                // The operator must learn what was done. The next step meets the error again.
                Err(_) if reply.given_up > 0 => break,
                counts => counts?,
            };
            reply.given_up += n_given_up.unsigned_abs();
            reply.left -= batch.len() as u64 - n_busy.unsigned_abs();
            if Instant::now() > deadline {
                break;
            }
        }
        Ok(())
    }
}

/// Two sources may use the same message id for different messages.
fn check_one_source(rows: &[Row]) -> Result<(), VerbError> {
    let sources: BTreeSet<String> =
        rows.iter().flat_map(|row| row.get::<_, Vec<String>>("sources")).collect();
    if sources.len() < 2 {
        return Ok(());
    }
    Err(VerbError::Usage(format!(
        "several sources have sent a failing message with this id: choose one of {sources:?} with `sent_by`"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_or_empty_filter_is_refused_and_never_widens_the_selection() {
        let read = |mut request: serde_json::Value| {
            request["command"] = json!("give_up");
            request["consumer"] = json!("billing");
            request["dry_run"] = json!(true);
            serde_json::from_value::<crate::Request>(request)
        };
        assert!(read(json!({"messageid": Uuid::nil()})).is_err());
        for filter in ["type", "message_type", "code", "sent_by"] {
            for (value, is_allowed) in [("", false), ("a", true)] {
                let Ok(crate::Request::GiveUp(give_up)) = read(json!({filter: value})) else {
                    panic!("{filter} is unknown");
                };
                assert_eq!(give_up.check().is_ok(), is_allowed, "{filter}: {value:?}");
            }
        }
    }
}
