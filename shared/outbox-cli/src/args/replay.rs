//! What can be typed for a replay and an erasure.

use clap::{ArgGroup, ValueEnum};
use outbox_ops::{Moment, ReplayIds};

use super::{Terms, Who};

/// The options that describe a new replay.
const OF_A_NEW_ONE: [&str; 12] = [
    "destination",
    "message_type",
    "group",
    "correlation_id",
    "since",
    "until",
    "archive",
    "other_outboxes",
    "to",
    "ids",
    "again",
    "dry_run",
];

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct Replay {
    /// Only messages that were sent to this destination
    #[arg(long, value_name = "NAME")]
    pub(crate) destination: Option<String>,
    /// Only this message type
    #[arg(long = "type", value_name = "TYPE")]
    pub(crate) message_type: Option<String>,
    /// Only this message group
    #[arg(long)]
    pub(crate) group: Option<String>,
    /// Only this correlation id
    #[arg(long, value_name = "ID")]
    pub(crate) correlation_id: Option<String>,
    /// Only messages enqueued since this age (2h) or time (2026-11-30T18:00:00Z)
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<Moment>,
    /// Only messages enqueued up to this age or time; a date means the start of that day, in UTC
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<Moment>,
    /// Read purged messages from this archive, instead of the table
    #[arg(long, value_name = "s3://BUCKET/PREFIX")]
    pub(crate) archive: Option<String>,
    /// Also take messages that another outbox archived there, such as a deleted one of the same name
    #[arg(long, requires = "archive")]
    pub(crate) other_outboxes: bool,
    /// Send them to this destination instead of their own
    #[arg(long, value_name = "NAME")]
    pub(crate) to: Option<String>,
    /// The message ids to send; required except for --dry-run
    #[arg(long, value_enum)]
    pub(crate) ids: Option<Ids>,
    /// Most messages a second, up to 10000 [default: 100]
    #[arg(long, value_name = "N")]
    pub(crate) rate: Option<u32>,
    /// Send them although the same replay ended within the last day
    #[arg(long)]
    pub(crate) again: bool,
    /// Only count the matches; needs no --reason
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Reason to record in outbox.audit
    #[arg(long, value_name = "TEXT", required_unless_present_any = ["dry_run", "list", "resume"])]
    pub(crate) reason: Option<String>,
    /// Don't count first or ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// List the latest replays
    #[arg(long, conflicts_with_all = OF_A_NEW_ONE, conflicts_with_all = ["resume", "cancel", "rate"])]
    pub(crate) list: bool,
    /// Go on with an interrupted replay, or change the rate of one
    #[arg(long = "continue", value_name = "ID", conflicts_with_all = OF_A_NEW_ONE, conflicts_with = "cancel")]
    pub(crate) resume: Option<i64>,
    /// End a replay early; the copies that it has made are still sent
    #[arg(long, value_name = "ID", conflicts_with_all = OF_A_NEW_ONE, conflicts_with = "rate")]
    pub(crate) cancel: Option<i64>,
    #[command(flatten)]
    pub(crate) who: Who,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Ids {
    /// A consumer skips the messages that its inbox has, and a FIFO target those of the last five minutes
    Same,
    /// Every consumer handles every message again
    New,
}

impl From<Ids> for ReplayIds {
    fn from(ids: Ids) -> Self {
        match ids {
            Ids::Same => Self::Same,
            Ids::New => Self::New,
        }
    }
}

#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("whose").required(true).args(["group", "correlation_id"])))]
pub(crate) struct Erase {
    /// Erase this message group
    #[arg(long)]
    pub(crate) group: Option<String>,
    /// Erase this correlation id
    #[arg(long, value_name = "ID")]
    pub(crate) correlation_id: Option<String>,
    /// Only in this destination
    #[arg(long, value_name = "NAME")]
    pub(crate) destination: Option<String>,
    /// Also search this archive, or confirm that it is this database's; may be repeated
    #[arg(long, value_name = "s3://BUCKET/PREFIX")]
    pub(crate) archive: Vec<String>,
    /// The same for an S3 location of large bodies; may be repeated
    #[arg(long, value_name = "s3://BUCKET/PREFIX")]
    pub(crate) bodies: Vec<String>,
    /// Also erase what other outboxes stored in these S3 locations, such as a deleted one of the same name
    #[arg(long)]
    pub(crate) other_outboxes: bool,
    /// Only name the S3 locations, and leave them as they are
    #[arg(long)]
    pub(crate) skip_s3: bool,
    #[command(flatten)]
    pub(crate) terms: Terms,
}
