//! What can be typed for a replay and an erasure.

use clap::ArgGroup;
use outbox_ops::{Erase, Replay};

use super::{ChangeArgs, Who};

/// The options that describe a new replay.
const OF_A_NEW_ONE: [&str; 21] = [
    "row_ids",
    "status",
    "message_id",
    "destination",
    "message_type",
    "message_group",
    "correlation_id",
    "code",
    "replay_id",
    "since",
    "until",
    "sent_since",
    "sent_until",
    "dead_after",
    "dead_before",
    "archive",
    "other_outboxes",
    "to",
    "ids",
    "again",
    "dry_run",
];

#[derive(Debug, clap::Args)]
pub(crate) struct ReplayArgs {
    #[command(flatten)]
    pub(crate) request: Replay,
    /// Don't count first or ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// List the latest replays
    #[arg(long, conflicts_with_all = OF_A_NEW_ONE, conflicts_with_all = ["resume", "cancel", "rate"])]
    pub(crate) list: bool,
    /// Go on with an interrupted replay, or change the rate of one
    #[arg(long = "continue", value_name = "ID", conflicts_with_all = OF_A_NEW_ONE, conflicts_with = "cancel")]
    pub(crate) resume: Option<i64>,
    /// End a replay early, and say how to discard the copies that still wait
    #[arg(long, value_name = "ID", conflicts_with_all = OF_A_NEW_ONE, conflicts_with = "rate")]
    pub(crate) cancel: Option<i64>,
    #[command(flatten)]
    pub(crate) who: Who,
}

#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("whose").required(true).args(["message_group", "correlation_id"])))]
pub(crate) struct EraseArgs {
    #[command(flatten)]
    pub(crate) request: Erase,
    #[command(flatten)]
    pub(crate) terms: ChangeArgs,
}
