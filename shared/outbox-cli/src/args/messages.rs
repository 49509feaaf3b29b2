//! What can be typed to look at messages, and what describes the program itself.

use std::path::PathBuf;
use std::str::FromStr;

use clap::{ValueEnum, value_parser};
use clap_complete::Shell;
use outbox_ops::{Age, Show};
use uuid::Uuid;

#[derive(Debug, clap::Args)]
pub(crate) struct ShowArgs {
    /// An id from `outbox list`, or a message id (UUID)
    #[arg(value_name = "ID|MESSAGE_ID")]
    pub(crate) which: Which,
    #[command(flatten)]
    pub(crate) request: Show,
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
pub(crate) struct TailArgs {
    /// Only this destination
    #[arg(long, value_name = "NAME")]
    pub(crate) destination: Option<String>,
    /// Only changes to this status; pending means enqueued, failed or redriven
    #[arg(long, alias = "state", value_enum)]
    pub(crate) status: Option<TailStatus>,
    /// Poll interval, at least 1s
    #[arg(long, value_name = "AGE", default_value = "1s")]
    pub(crate) interval: Age,
}

/// What a message becomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum TailStatus {
    Pending,
    #[value(alias = "sent")]
    Dispatched,
    Dead,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CompletionsArgs {
    /// Your shell
    #[arg(value_parser = value_parser!(Shell))]
    pub(crate) shell: Shell,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ManArgs {
    /// Write all man pages to this directory, creating it if needed
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
}
