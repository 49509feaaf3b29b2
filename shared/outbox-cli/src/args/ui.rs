//! The options of `outbox ui`.

use std::net::Ipv4Addr;

use super::Who;

#[derive(Debug, clap::Args)]
pub(crate) struct UiArgs {
    /// Port on 127.0.0.1; 0 picks a free one
    #[arg(long, default_value_t = 7117)]
    pub(crate) port: u16,
    /// Address to listen on. In a container, use 0.0.0.0 and publish the same port on 127.0.0.1
    #[arg(long, value_name = "IP", default_value_t = Ipv4Addr::LOCALHOST)]
    pub(crate) bind: Ipv4Addr,
    /// Refuse all changes
    #[arg(long)]
    pub(crate) read_only: bool,
    #[command(flatten)]
    pub(crate) who: Who,
}
