//! What can be typed for a replay and an erasure.

use clap::{Arg, Id};
use outbox_ops::{Erase, Replay, filter_args};

use super::{ChangeArgs, Who};

/// The options that describe a new replay.
fn of_a_new_one() -> Vec<Id> {
    let own = ["archive", "other_outboxes", "to", "ids", "again", "dry_run"].map(Id::from);
    filter_args().iter().map(Arg::get_id).cloned().chain(own).collect()
}

#[derive(Debug, clap::Args)]
pub(crate) struct ReplayArgs {
    #[command(flatten)]
    pub(crate) request: Replay,
    /// Don't count first or ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// List the latest replays
    #[arg(long, conflicts_with_all = of_a_new_one(), conflicts_with_all = ["resume", "cancel", "rate"])]
    pub(crate) list: bool,
    /// Go on with an interrupted replay, or change the rate of one
    #[arg(long = "continue", value_name = "ID", conflicts_with_all = of_a_new_one(), conflicts_with = "cancel")]
    pub(crate) resume: Option<i64>,
    /// End a replay early, and say how to discard the copies that still wait
    #[arg(long, value_name = "ID", conflicts_with_all = of_a_new_one(), conflicts_with = "rate")]
    pub(crate) cancel: Option<i64>,
    #[command(flatten)]
    pub(crate) who: Who,
}

#[derive(Debug, clap::Args)]
pub(crate) struct EraseArgs {
    #[command(flatten)]
    pub(crate) request: Erase,
    #[command(flatten)]
    pub(crate) terms: ChangeArgs,
}
