//! `outbox commit-order`

use indicatif::ProgressBar;
use outbox_ops::{CommitOrder, CommitOrderSet, Failure, Request};

use crate::all_sources::steering::Steering;
use crate::all_sources::summary::{Judged, Summary};
use crate::args::{self, Switch};
use crate::backend::Backend;
use crate::exit::Exit;
use crate::output::{Output, plain};

const UNKNOWN: &str = "no message has that destination yet, so check its spelling";
const OLDER: &str = "older transactions are still open, and their messages may be out of order";

pub(crate) async fn run(
    args: args::CommitOrderArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let args::CommitOrderArgs { state, request, all_sources, who } = args;
    let switch = CommitOrder { on: state == Switch::On, ..request };
    switch.check().map_err(|error| Failure::usage(error.to_string()))?;

    let send = async |backend: &Backend| {
        let request = Request::CommitOrder(switch.clone());
        let mut reply: CommitOrderSet =
            backend.send_as(request, &who, &ProgressBar::hidden()).await?;
        // The settings know a destination before its first message, so its name is no typo.
        if let Backend::Database { context, .. } = backend
            && context.settings.relay.destinations.get(&switch.destination).is_some()
        {
            reply.is_unknown = false;
        }
        Ok::<_, Failure>(reply)
    };

    if all_sources {
        let all = Steering::open(via).await?.each(send).await;
        return all.show(output, Some(totals(&switch, &all)));
    }

    let reply = send(&Backend::open(via).await?).await?;
    output.show(&reply, || text(&switch, &reply))?;
    Ok(Exit::Ok)
}

fn headline(switch: &CommitOrder, when: &str) -> String {
    let state = if switch.on { "on" } else { "off" };
    format!("commit order is {when} {state} for destination {}", plain(&switch.destination))
}

fn text(switch: &CommitOrder, reply: &CommitOrderSet) -> String {
    let mut lines = vec![headline(switch, if reply.changed { "now" } else { "already" })];
    if reply.is_unknown {
        lines.push(UNKNOWN.to_owned());
    }
    if !reply.older_transactions.is_empty() {
        let pids: Vec<_> = reply.older_transactions.iter().map(i32::to_string).collect();
        lines.push(format!("{OLDER}: pid {}", pids.join(", ")));
    }
    lines.join("\n")
}

impl Judged for CommitOrderSet {}

fn totals(switch: &CommitOrder, all: &Summary<CommitOrderSet>) -> String {
    let mut lines = Vec::from_iter(all.line_where(&headline(switch, "now"), |it| it.changed));
    lines.extend(all.line_where(&headline(switch, "already"), |it| !it.changed));
    if all.results().all(|it| it.is_unknown) {
        lines.push(UNKNOWN.to_owned());
    }
    lines.extend(all.line_where(OLDER, |it| !it.older_transactions.is_empty()));
    lines.join("\n")
}
