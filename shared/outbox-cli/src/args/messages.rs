//! What can be typed to look at messages, and what describes the program itself.

use std::path::PathBuf;
use std::str::FromStr;

use clap::{ValueEnum, value_parser};
use clap_complete::Shell;
use outbox_ops::{Age, Moment};
use outbox_store::State;
use uuid::Uuid;

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// Only this status; pending includes due, retrying and scheduled
    #[arg(long, value_enum)]
    pub(crate) status: Option<Status>,
    /// Only this destination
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
    /// Only this message id; can't be combined with other filters
    #[arg(long, value_name = "UUID", conflicts_with_all = [
        "status", "destination", "message_type", "group", "correlation_id", "code", "since", "until", "after",
    ])]
    pub(crate) message_id: Option<Uuid>,
    /// Only messages whose last error has this code
    #[arg(long)]
    pub(crate) code: Option<String>,
    /// Only messages enqueued since this age (2h) or time (2026-11-30T18:00:00Z)
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<Moment>,
    /// Only messages enqueued up to this age or time; a date means the start of that day, in UTC
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<Moment>,
    /// List the oldest first
    #[arg(long)]
    pub(crate) oldest_first: bool,
    /// Continue a listing after this id
    #[arg(long, value_name = "ID")]
    pub(crate) after: Option<i64>,
    /// Maximum number of messages, 1 to 1000
    #[arg(long, value_name = "N", default_value_t = 50, allow_negative_numbers = true)]
    pub(crate) limit: i64,
}

/// Where a message is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Status {
    Pending,
    Due,
    Retrying,
    Scheduled,
    Claimed,
    Dispatched,
    Dead,
}

impl From<Status> for State {
    fn from(status: Status) -> Self {
        match status {
            Status::Pending => Self::Pending,
            Status::Due => Self::Due,
            Status::Retrying => Self::Retrying,
            Status::Scheduled => Self::Scheduled,
            Status::Claimed => Self::Claimed,
            Status::Dispatched => Self::Dispatched,
            Status::Dead => Self::Dead,
        }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct Show {
    /// An id from `outbox list`, or a message id (UUID)
    #[arg(value_name = "ID|MESSAGE_ID")]
    pub(crate) which: Which,
    /// Include the payload
    #[arg(long)]
    pub(crate) payload: bool,
    /// Include the header values
    #[arg(long)]
    pub(crate) headers: bool,
    /// Print only the payload, byte for byte
    #[arg(long, conflicts_with_all = ["payload", "headers"])]
    pub(crate) payload_only: bool,
}

/// A message by one of its two ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Which {
    Id(i64),
    MessageId(Uuid),
}

impl FromStr for Which {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let id = text.parse().ok().filter(|id| *id >= 1).map(Self::Id);
        id.or_else(|| text.parse().ok().map(Self::MessageId)).ok_or_else(|| {
            "allowed: a row id (1 or higher) or a message id (UUID), for example 7 or 6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d".to_owned()
        })
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct Tail {
    /// Only this destination
    #[arg(long, value_name = "NAME")]
    pub(crate) destination: Option<String>,
    /// Only changes to this status; pending means enqueued, failed or redriven
    #[arg(long, value_enum)]
    pub(crate) status: Option<Becomes>,
    /// Poll interval, at least 1s
    #[arg(long, value_name = "AGE", default_value = "1s")]
    pub(crate) interval: Age,
}

/// What a message becomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Becomes {
    Pending,
    Dispatched,
    Dead,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Completions {
    /// Your shell
    #[arg(value_parser = value_parser!(Shell))]
    pub(crate) shell: Shell,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Man {
    /// Write all man pages to this directory, creating it if needed
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
}
