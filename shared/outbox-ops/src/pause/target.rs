//! `resume --target`: a destination gets another target only by this command.

use macro_rules_attribute::derive;
use outbox::Target;
use outbox_runtime::advice::Command;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{RefusedTarget, Store};
use serde::{Deserialize, Serialize};

use super::{Resume, name};
use crate::failure::VerbError;
use crate::limits::COUNTED_ROWS;
use crate::next_step::{NextStep, destination};
use crate::words::messages_in_words;

/// A change of target that was made, or would be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, as the statement tells them")]
pub struct TargetChange {
    /// The target that the destination has kept so far, if any.
    pub kept_target: Option<String>,
    /// Whether the new target is that one. A relay at an emulator may then serve it.
    pub is_same: bool,
    /// False if the new target has an emulator's account, so that the destination keeps none.
    pub is_kept: bool,
    /// The messages that go to the new target, with the scheduled and the dead ones.
    pub n_unsent: i64,
    /// Whether that count is only a lower bound.
    pub is_bounded: bool,
    /// False if nothing has changed.
    pub is_accepted: bool,
}

impl TargetChange {
    /// The target that it has kept so far, or `no target`.
    pub fn kept_in_words(&self) -> &str {
        self.kept_target.as_deref().unwrap_or("no target")
    }

    /// `3 unsent messages`.
    pub fn unsent_in_words(&self) -> String {
        let at_least = if self.is_bounded { "at least " } else { "" };
        let messages = messages_in_words(self.n_unsent.unsigned_abs());
        format!("{at_least}{}", messages.replacen(' ', " unsent ", 1))
    }
}

impl Resume {
    /// The target to accept, if there is one.
    pub(super) fn target_for(&self, source: Option<&str>) -> Result<Option<Target>, VerbError> {
        let Some(given) = &self.target else { return Ok(None) };
        if source.is_none() && given.contains("{source}") {
            return Err(VerbError::Usage(
                "the target has {source}, but no source is chosen".to_owned(),
            ));
        }
        let target = Target::parse(&given.replace("{source}", source.unwrap_or_default()));
        let target = target.map_err(|error| VerbError::Usage(error.to_string()))?;
        // A target without an account counts as an emulator's, and would turn the check off.
        let is_on_aws = given.starts_with("arn:") || target.address().contains(".amazonaws.");
        if is_on_aws && target.account().is_none() {
            return Err(VerbError::Usage("the target's account must have 12 digits".to_owned()));
        }
        Ok(Some(target))
    }

    /// Returns `None` if the destination is unknown, or nothing would change.
    pub(super) async fn accept(
        &self,
        target: &Target,
        store: &Store,
        actor: &str,
    ) -> Result<Option<TargetChange>, VerbError> {
        store.check_version().await?;
        let when = match (self.is_preview, self.yes) {
            (true, _) => "never",
            (false, true) => "always",
            (false, false) => "if_empty",
        };
        let (destination, address) = (name(self.destination.as_deref()), target.address());
        let most = COUNTED_ROWS.cast_signed();
        let accept =
            sql!("accept_target.sql", destination, address, actor, self.reason, when, most);
        Ok(store.guarded::<Vec<TargetChange>>(accept).await?.pop())
    }
}

/// Continues the advice for a mistake with that for a refused target that is meant. No command
/// offers to send real messages to an emulator.
pub(crate) fn if_target_is_right(mistake: &str, refused: &RefusedTarget) -> NextStep {
    let in_a_copy = "In a copy of another database, follow \
        docs/operating/restore.md#a-clone-for-staging";
    if refused.is_emulated {
        return format!("{mistake}. {in_a_copy}").into();
    }
    let words = format!("{mistake}. {in_a_copy}. If the refused target is the right one");
    let values = [destination(&refused.destination), (refused.target.as_str(), "TARGET")];
    NextStep::about(words, values, |[name, target]| {
        Command::new("resume").arg(name).option("target", target).because("new target")
    })
}
