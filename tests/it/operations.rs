//! The operator's tasks, such as purge, redrive and status. The module `cli` tests their command
//! line.

pub(crate) mod archive;
pub(crate) mod console;
pub(crate) mod discard;
mod procedures;
pub(crate) mod purge;
mod redaction;
pub(crate) mod redrive;
pub(crate) mod reroute;
mod selection;
pub(crate) mod status;
mod tenants;
