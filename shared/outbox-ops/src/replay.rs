//! Replay: sends dispatched messages again, by inserting a copy of each. `sql/schema/replay.sql` has the database's part.
//!
//! | Request | Reply |
//! | --- | --- |
//! | `replay`, with the fields of [`Replay`] and `"dry_run": true` | [`ReplayPreview`] |
//! | `replay` | [`Replayed`]. It starts a replay, or finds the one that the same request started. |
//! | `continue_replay`, with the fields of [`ContinueReplay`] | [`Replayed`], after one step |
//! | `cancel_replay`, with `id` and `reason` | [`Replayed`] |
//! | `replays` | [`Replays`] |
//!
//! The admin function does one short step for each request. The program `outbox` sends the steps, and reads the archive. So the console
//! gets its reply to `replay` and `continue_replay` only when the replay has ended, and asks for `replays` meanwhile.

mod pace;
mod preview;
mod selection;
mod state;
mod step;

use outbox_advice::Command;
use outbox_store::{Store, StoredReplay};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::failure::VerbError;
use crate::moment::Moment;
pub use preview::ReplayPreview;
use selection::Plan;
pub use selection::{ReplayIds, ReplaySelection};
pub(crate) use state::INTERRUPTED_AFTER_SECONDS;
pub use state::{ReplayState, Replayed, Replays};
pub use step::{ArchivedBatch, ArchivedLine, ContinueReplay};

/// Messages a second. It is low, because consumers get their live messages from the same queue.
const DEFAULT_REPLAY_RATE: u32 = 100;

const MAX_RATE: u32 = 10_000;

/// Which dispatched messages to send again, and how. Every filter that is given must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Replay {
    /// The destination that they were sent to.
    pub destination: Option<String>,
    /// Their type.
    pub message_type: Option<String>,
    /// Their group.
    #[serde(alias = "group")]
    pub message_group: Option<String>,
    /// Their correlation id.
    pub correlation_id: Option<String>,
    /// Enqueued at this time or later.
    pub since: Option<Moment>,
    /// Enqueued at this time or earlier.
    pub until: Option<Moment>,
    /// Reads them from the archive at this `s3://` address, instead of the table.
    pub archive: Option<String>,
    /// Also takes the messages that other outboxes have archived at that address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub other_outboxes: bool,
    /// Sends them to this destination instead of their own.
    pub to: Option<String>,
    /// Which message ids the copies get. Only a dry run may leave it out.
    pub ids: Option<ReplayIds>,
    /// The most messages per second.
    pub rate: Option<u32>,
    /// Starts a replay although the same request ended within the last day.
    pub again: bool,
    /// Only counts.
    pub dry_run: bool,
    /// The reason, which `outbox.audit` records.
    pub reason: String,
    /// The reply to the previous step of this dry run.
    pub counted: Option<ReplayPreview>,
}

/// Ends a replay early.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CancelReplay {
    /// The replay.
    pub id: i64,
    /// The reason, which `outbox.audit` records.
    #[serde(default)]
    pub reason: String,
}

impl Replay {
    /// Checks everything that needs no database.
    pub fn check(&self) -> Result<(), VerbError> {
        check_rate(self.rate)?;
        self.selection().check()?;
        if self.dry_run {
            return Ok(());
        }
        if self.ids.is_none() {
            let [same, new] = [ReplayIds::Same, ReplayIds::New].map(ReplayIds::consequences);
            return usage(format!("choose the message ids, \"same\" or \"new\". {same} {new}"));
        }
        check_reason(&self.reason)
    }

    pub(crate) async fn start(&self, store: &Store, actor: &str) -> Result<Replayed, VerbError> {
        self.check()?;
        store.check_version().await?;
        if let Some(earlier) = self.earlier(store).await? {
            return Ok(Replayed { is_earlier: true, ..Replayed::of(earlier)? });
        }
        let (plan, _) = Plan::of(self.selection(), store).await?;
        let rate = self.rate.unwrap_or(DEFAULT_REPLAY_RATE).cast_signed();
        let (request, after_id) = (json!(self.selection()), plan.after_id);
        let id =
            store.start_replay(&request, &json!(plan), rate, after_id, actor, &self.reason).await?;
        Replayed::of(stored(store, id).await?)
    }

    /// The replay that answers this request instead of a new one. A command that was killed may have finished, so that one counts too.
    async fn earlier(&self, store: &Store) -> Result<Option<StoredReplay>, VerbError> {
        let earlier = store.replays(None, Some(&json!(self.selection())), 1).await?;
        Ok(earlier.into_iter().find(|replay| replay.ended_ms.is_none() || !self.again))
    }

    fn selection(&self) -> ReplaySelection {
        ReplaySelection {
            destination: self.destination.clone(),
            message_type: self.message_type.clone(),
            message_group: self.message_group.clone(),
            correlation_id: self.correlation_id.clone(),
            since: self.since,
            until: self.until,
            archive: self.archive.as_ref().map(|address| address.trim_end_matches('/').to_owned()),
            other_outboxes: self.other_outboxes,
            to: self.to.clone(),
            ids: self.ids,
        }
    }
}

impl CancelReplay {
    pub(crate) async fn run(&self, store: &Store, actor: &str) -> Result<Replayed, VerbError> {
        check_reason(&self.reason)?;
        store.check_version().await?;
        let is_done = store.cancel_replay(self.id, actor, &self.reason).await?;
        Ok(Replayed { is_earlier: !is_done, ..Replayed::of(stored(store, self.id).await?)? })
    }
}

async fn stored(store: &Store, id: i64) -> Result<StoredReplay, VerbError> {
    let list = Command::new("replay").flag("list");
    let unknown = || VerbError::Usage(format!("there is no replay {id}; see {list}"));
    store.replays(Some(id), None, 1).await?.pop().ok_or_else(unknown)
}

fn check_rate(rate: Option<u32>) -> Result<(), VerbError> {
    match rate {
        None | Some(1..=MAX_RATE) => Ok(()),
        Some(rate) => usage(format!(
            "the rate {rate} is not allowed; allowed: 1 to {MAX_RATE} messages a second"
        )),
    }
}

fn check_reason(reason: &str) -> Result<(), VerbError> {
    if reason.trim().is_empty() {
        return usage("give a reason for the audit log, for example \"consumer had a bug\"");
    }
    Ok(())
}

fn usage<T>(problem: impl Into<String>) -> Result<T, VerbError> {
    Err(VerbError::Usage(problem.into()))
}
