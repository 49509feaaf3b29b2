//! `outbox commit-order`

use indicatif::ProgressBar;
use outbox_ops::{CommitOrder, CommitOrderSet, Failure, Request};

use crate::args::{self, Switch};
use crate::backend::Backend;
use crate::exit::Exit;
use crate::output::{Output, plain};

pub(crate) async fn run(
    args: args::CommitOrder,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let args::CommitOrder { state, destination, reason, who } = args;
    let switch = CommitOrder { destination: destination.clone(), on: state == Switch::On, reason };
    switch.check().map_err(|error| Failure::usage(error.to_string()))?;
    let backend = Backend::open(via).await?;
    let mut reply: CommitOrderSet =
        backend.send_as(Request::CommitOrder(switch), &who, &ProgressBar::hidden()).await?;
    // The settings know a destination before its first message, so its name is no typo.
    if let Backend::Database { context, .. } = &backend
        && context.settings.relay.destinations.get(&destination).is_some()
    {
        reply.is_unknown = false;
    }
    output.show(&reply, || text(&plain(&destination), &reply))?;
    Ok(Exit::Ok)
}

fn text(destination: &str, reply: &CommitOrderSet) -> String {
    let state = if reply.on { "on" } else { "off" };
    let when = if reply.changed { "now" } else { "already" };
    let mut lines = vec![format!("commit order is {when} {state} for destination {destination}")];
    if reply.is_unknown {
        lines.push("no message has that destination yet, so check its spelling".to_owned());
    }
    if !reply.older_transactions.is_empty() {
        let pids: Vec<_> = reply.older_transactions.iter().map(i32::to_string).collect();
        lines.push(format!(
            "older transactions are still open, and their messages may be out of order: pid {}",
            pids.join(", ")
        ));
    }
    lines.join("\n")
}
