//! The options of `outbox ui`.

use super::Who;

#[derive(Debug, clap::Args)]
pub(crate) struct Ui {
    /// Port on 127.0.0.1; 0 picks a free one
    #[arg(long, default_value_t = 7117)]
    pub(crate) port: u16,
    /// Refuse all changes
    #[arg(long)]
    pub(crate) read_only: bool,
    #[command(flatten)]
    pub(crate) who: Who,
}
