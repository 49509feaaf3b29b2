//! Replay: sends dispatched messages again, by inserting a copy of each. `sql/schema/replay.sql`
//! has the database's part.
//!
//! | Request | Reply |
//! | --- | --- |
//! | `replay`, with the fields of [`Replay`] and `"dry_run": true` | [`ReplayPreview`] |
//! | `replay` | [`Replayed`]. It starts a replay, or finds the one that the same request started. |
//! | `continue_replay`, with the fields of [`ContinueReplay`] | [`Replayed`], after one step |
//! | `cancel_replay`, with `id` and `reason` | [`Replayed`] |
//! | `replays` | [`Replays`] |
//!
//! The admin function does one short step for each request. The program `outbox` sends the steps,
//! and reads the archive. So the console gets its reply to `replay` and `continue_replay` only when
//! the replay has ended, and asks for `replays` meanwhile.
//!
//! With an archive, a replay reads the table too. Each step merges both by id (`step.rs`), so one
//! position serves both, and the purge keeps the rows after that position.

pub(crate) mod archive_line;
mod pace;
mod preview;
mod refusals;
mod selection;
mod state;
mod step;

use outbox_runtime::advice::Command;
use outbox_store::Store;
use outbox_store::statement::sql;
pub use preview::ReplayPreview;
pub use refusals::RenamedPart;
use selection::ReplayPlan;
pub use selection::{ReplayIds, ReplaySelection};
use serde::{Deserialize, Serialize};
use serde_json::json;
pub(crate) use state::{INTERRUPTED_AFTER_SECONDS, StoredReplay};
pub use state::{ReplayState, Replayed, Replays};
pub use step::{ArchivedBatch, ArchivedLine, ContinueReplay};

use crate::change::count::count_unfinished;
use crate::failure::VerbError;
use crate::limits::MAX_RATE;
use crate::selection::MessageSelection;
use crate::selection::criteria::Criteria;
use crate::selection::state::State;

/// Messages a second. It is low, because consumers get their live messages from the same queue.
const DEFAULT_REPLAY_RATE: u32 = 100;

/// Which dispatched messages to send again, and how. Every filter that is given must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(default, deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct Replay {
    /// Which messages.
    #[serde(flatten)]
    #[cfg_attr(feature = "args", command(flatten))]
    pub selection: MessageSelection,
    /// Also read the purged messages in this archive. An address with /dispatched reads only the
    /// archive
    #[cfg_attr(feature = "args", arg(long, value_name = "s3://BUCKET/PREFIX"))]
    pub archive: Option<String>,
    /// Whether it reads the table as well as the archive. The program sets it from the address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "args", arg(skip))]
    pub with_table: bool,
    /// Read only the archive, with the messages that another outbox archived there, such as a
    /// deleted one of the same name
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "args", arg(long, requires = "archive"))]
    pub other_outboxes: bool,
    /// Send them to this destination instead of their own
    #[cfg_attr(feature = "args", arg(long, value_name = "NAME"))]
    pub to: Option<String>,
    /// The message ids to send; required except for --dry-run
    #[cfg_attr(feature = "args", arg(long, value_enum))]
    pub ids: Option<ReplayIds>,
    /// Most messages a second, up to 10000 [default: 100]
    #[cfg_attr(feature = "args", arg(long, value_name = "N"))]
    pub rate: Option<u32>,
    /// Send them although the same replay ended within the last day
    #[cfg_attr(feature = "args", arg(long))]
    pub again: bool,
    /// Only count the matches; needs no --reason
    #[cfg_attr(feature = "args", arg(long))]
    pub dry_run: bool,
    /// Reason to record in outbox.audit
    #[cfg_attr(feature = "args", arg(long, value_name = "TEXT", default_value = "", hide_default_value = true,
        required_unless_present_any = ["dry_run", "list", "resume"]))]
    pub reason: String,
    /// The reply to the previous step of this dry run. A new replay takes its times from it.
    #[cfg_attr(feature = "args", arg(skip))]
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
        self.request().check()?;
        if self.dry_run {
            return Ok(());
        }
        if self.ids.is_none() {
            let [same, new] = [ReplayIds::Same, ReplayIds::New].map(ReplayIds::consequences);
            return usage(format!(
                "choose the message ids: set `ids` to \"same\" or \"new\". {same} {new}"
            ));
        }
        check_reason(&self.reason)
    }

    pub(crate) async fn start(&self, store: &Store, actor: &str) -> Result<Replayed, VerbError> {
        self.check()?;
        store.check_version().await?;
        if let Some(earlier) = self.earlier(store).await? {
            let lacks_table = self.with_table && !earlier.reads_table();
            return Ok(Replayed { is_earlier: true, lacks_table, ..Replayed::of(earlier)? });
        }

        let mut plan = ReplayPlan::of(self.as_counted(), self.with_table, store).await?;
        if let Some(counted) = &self.counted {
            plan.started_ms = plan.started_ms.min(counted.sent_by_ms);
            plan.last_id = plan.last_id.min(counted.last_counted_id().unwrap_or(i64::MAX));
        }

        Box::pin(refusals::check(&plan, &store.own_past().await?, store)).await?;

        let rate = self.rate.unwrap_or(DEFAULT_REPLAY_RATE).cast_signed();
        let (request, after_id, saved) = (json!(self.request()), plan.after_id, json!(plan));
        let start =
            sql!("replay/start_replay.sql", request, saved, rate, after_id, actor, self.reason);
        let id = store.guarded(start).await?;
        // The purge keeps its messages only from now on, and may have taken some since the check.
        let identity = store.own_past().await?;
        if let Some(problem) = refusals::reaches_archive(&plan.selection, &identity, store).await? {
            let cancel = sql!("replay/cancel_replay.sql", id, actor, "a purge overtook its start");
            store.guarded::<bool>(cancel).await?;
            return usage(problem);
        }
        Replayed::of(stored(store, id).await?)
    }

    /// The replay that answers this request instead of a new one. A command that was killed may
    /// have finished, so that one counts too.
    async fn earlier(&self, store: &Store) -> Result<Option<StoredReplay>, VerbError> {
        let earlier = StoredReplay::find(store, None, Some(&json!(self.request())), 1).await?;
        Ok(earlier.into_iter().find(|replay| replay.ended_ms.is_none() || !self.again))
    }

    /// The request with the times that the operator has confirmed. The saved request keeps its
    /// ages, so that the same command finds it again.
    fn as_counted(&self) -> ReplaySelection {
        let mut request = self.request();
        if let Some(counted) = &self.counted {
            let MessageSelection { since, until, sent_since, sent_until, .. } =
                counted.selection.messages;
            request.messages =
                MessageSelection { since, until, sent_since, sent_until, ..request.messages };
        }
        request
    }

    fn request(&self) -> ReplaySelection {
        let mut messages = self.selection.clone();
        messages.sort_ids();
        messages.status.take_if(|status| *status == State::Dispatched);
        ReplaySelection {
            messages,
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
        let cancel = sql!("replay/cancel_replay.sql", self.id, actor, self.reason);
        let is_done: bool = store.guarded(cancel).await?;
        let replay = Replayed::of(stored(store, self.id).await?)?;

        // The count may time out beside a large backlog, but the replay is cancelled all the same.
        let copies =
            Criteria::from(MessageSelection { replay_id: Some(self.id), ..Default::default() });
        let unsent_copies = count_unfinished(store, &copies).await.ok();
        Ok(Replayed { is_earlier: !is_done, unsent_copies, ..replay })
    }
}

async fn stored(store: &Store, id: i64) -> Result<StoredReplay, VerbError> {
    let list = Command::new("replay").flag("list");
    let unknown = || VerbError::Usage(format!("there is no replay {id}; see {list}"));
    StoredReplay::find(store, Some(id), None, 1).await?.pop().ok_or_else(unknown)
}

fn check_rate(rate: Option<u32>) -> Result<(), VerbError> {
    match rate {
        None | Some(1..=MAX_RATE) => Ok(()),
        Some(rate) => usage(format!(
            "the rate {rate} is not allowed; `rate` takes 1 to {MAX_RATE} messages a second"
        )),
    }
}

fn check_reason(reason: &str) -> Result<(), VerbError> {
    if reason.trim().is_empty() {
        return usage(
            "give a reason for the audit log, for example `reason` \"consumer had a bug\"",
        );
    }
    Ok(())
}

fn usage<T>(problem: impl Into<String>) -> Result<T, VerbError> {
    Err(VerbError::Usage(problem.into()))
}
