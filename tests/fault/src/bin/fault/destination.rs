//! The destinations of a campaign: queues, topics and buses, FIFO and not, with and without message
//! groups.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use crate::log::{Log, flag};
use crate::outbox::{Outbox, qualified};

pub(crate) struct Destination {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    /// The number of message groups. With 0, its messages are ungrouped.
    pub(crate) n_groups: u32,
    pub(crate) order: Order,
    max_age_seconds: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Queue,
    Topic,
    /// A Custom Event Bus, which is always FIFO.
    Bus,
}

/// The kind of target and the settings that decide on a group's order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    /// A standard target with the default settings, so its groups are unordered.
    Standard,
    /// A standard target with `ordered_groups`.
    StandardOrdered,
    /// A standard target with `on_dead: hold`.
    StandardHeld,
    /// A FIFO target with `on_dead: continue`.
    Fifo,
    /// A FIFO target with the default settings, so a dead message holds its group.
    FifoHeld,
    /// A FIFO target with `batch_groups`.
    FifoBatched,
    /// A FIFO target with commit order and `on_dead: continue`. It has producers of its own, which
    /// lock nothing.
    FifoByCommit,
}

const fn destination(name: &'static str, kind: Kind, n_groups: u32, order: Order) -> Destination {
    Destination { name, kind, n_groups, order, max_age_seconds: None }
}

/// The destinations on the scripted endpoint. `stock`, `prices` and `rates` have few groups, so
/// that each group is busy.
pub(crate) const ALL: [Destination; 14] = [
    destination("orders", Kind::Queue, 160, Order::Fifo),
    destination("events", Kind::Topic, 120, Order::Fifo),
    destination("payments", Kind::Queue, 80, Order::FifoHeld),
    destination("invoices", Kind::Queue, 60, Order::StandardHeld),
    destination("stock", Kind::Queue, 9, Order::StandardOrdered),
    destination("jobs", Kind::Queue, 20, Order::Standard),
    destination("prices", Kind::Queue, 9, Order::FifoBatched),
    destination("ledger", Kind::Queue, 8, Order::FifoByCommit),
    destination("mail", Kind::Queue, 0, Order::Standard),
    destination("news", Kind::Topic, 0, Order::Standard),
    destination("parcels", Kind::Bus, 120, Order::Fifo),
    destination("rates", Kind::Bus, 9, Order::FifoBatched),
    destination("clicks", Kind::Bus, 0, Order::Fifo),
    // Its messages expire well within the lease of a killed relay.
    Destination {
        max_age_seconds: Some(5),
        ..destination("codes", Kind::Queue, 60, Order::FifoHeld)
    },
];

/// All sources share the targets of these. For the others, each source has its own.
const SHARED: [&str; 6] = ["events", "invoices", "prices", "ledger", "mail", "rates"];

/// The destinations on `LocalStack`. Only FIFO queues have groups here, because a standard queue
/// doesn't report the order of arrival.
pub(crate) const LOCAL: [Destination; 3] = [
    destination("orders", Kind::Queue, 40, Order::Fifo),
    destination("payments", Kind::Queue, 20, Order::FifoHeld),
    destination("mail", Kind::Queue, 0, Order::Standard),
];

impl Destination {
    pub(crate) fn is_fifo(&self) -> bool {
        !matches!(self.order, Order::Standard | Order::StandardOrdered | Order::StandardHeld)
    }

    fn holds_group(&self) -> bool {
        matches!(self.order, Order::StandardHeld | Order::FifoHeld)
    }

    fn has_batch_groups(&self) -> bool {
        self.order == Order::FifoBatched
    }

    /// Whether it has ordered groups, and a request may carry several messages of one.
    pub(crate) fn batches_groups(&self) -> bool {
        self.n_groups > 0 && matches!(self.order, Order::StandardOrdered | Order::FifoBatched)
    }

    pub(crate) fn has_commit_order(&self) -> bool {
        self.order == Order::FifoByCommit
    }

    /// The name of its queue, topic or bus for that source. A single outbox has an empty name.
    pub(crate) fn target(&self, source: &str) -> String {
        let ending = if self.is_fifo() && self.kind != Kind::Bus { ".fifo" } else { "" };
        if source.is_empty() || SHARED.contains(&self.name) {
            format!("{}{ending}", self.name)
        } else {
            format!("{}-{source}{ending}", self.name)
        }
    }
}

/// The relays' `OUTBOX_DESTINATIONS`. `target` gives a destination's URL or ARN.
pub(crate) fn setting(
    destinations: &[Destination],
    target: impl Fn(&Destination) -> String,
) -> String {
    let of_each = destinations.iter().map(|destination| {
        let mut object = match destination.order {
            Order::Standard | Order::FifoHeld => json!({}),
            Order::StandardOrdered => json!({ "ordered_groups": true }),
            Order::StandardHeld => json!({ "on_dead": "hold" }),
            Order::Fifo | Order::FifoByCommit => json!({ "on_dead": "continue" }),
            Order::FifoBatched => json!({ "batch_groups": true }),
        };
        object["target"] = json!(target(destination));
        if let Some(seconds) = destination.max_age_seconds {
            object["max_age"] = json!(format!("{seconds}s"));
        }
        (destination.name.to_owned(), object)
    });
    Value::Object(of_each.collect::<Map<_, _>>()).to_string()
}

/// Writes `destinations.tsv` for the checker. `target` gives a destination's URL or ARN for a
/// source.
pub(crate) fn write(
    destinations: &[Destination],
    outboxes: &[Arc<Outbox>],
    target: impl Fn(&Destination, &str) -> String,
    log: &Log,
) -> anyhow::Result<()> {
    let pairs = outboxes.iter().flat_map(|outbox| destinations.iter().map(move |it| (outbox, it)));
    let lines = pairs.map(|(outbox, destination)| {
        let (name, target) =
            (outbox.qualified(destination.name), target(destination, &outbox.source));
        let target = last_part(&target);
        let (is_fifo, holds) = (flag(destination.is_fifo()), flag(destination.holds_group()));
        let batches = flag(destination.has_batch_groups());
        let is_unordered = flag(destination.order == Order::Standard);
        let by_commit = flag(destination.has_commit_order());
        let is_bus = flag(destination.kind == Kind::Bus);
        let max_age = destination.max_age_seconds.unwrap_or(0) * 1_000_000;
        format!(
            "{name}\t{target}\t{is_fifo}\t{holds}\t{batches}\t{is_unordered}\t{by_commit}\t{is_bus}\t{max_age}\n"
        )
    });
    Ok(std::fs::write(log.directory.join("destinations.tsv"), lines.collect::<String>())?)
}

/// The SQL that inserts the aggregate rows which that source's producers lock.
pub(crate) fn aggregates(destinations: &[Destination], source: &str) -> String {
    let of_each = destinations.iter().filter(|destination| destination.n_groups > 0).map(|destination| {
        let (name, last) = (qualified(source, destination.name), destination.n_groups - 1);
        format!("INSERT INTO fault.aggregate (name) SELECT '{name}/group-' || i FROM generate_series(0, {last}) AS i ON CONFLICT DO NOTHING;")
    });
    of_each.collect()
}

/// The statements that turn commit order on.
pub(crate) fn commit_order(destinations: &[Destination]) -> String {
    let turn_on = |Destination { name, .. }: &Destination| {
        format!(
            "INSERT INTO outbox.destination (name, commit_order) VALUES ('{name}', true) ON CONFLICT DO NOTHING;"
        )
    };
    destinations.iter().filter(|it| it.has_commit_order()).map(turn_on).collect()
}

/// The name at the end of a queue's URL or a topic's ARN. In a bus's ARN, an id follows it.
pub(crate) fn last_part(target: &str) -> &str {
    let n_skipped = usize::from(target.contains(":event-busv2/"));
    target.rsplit(['/', ':']).nth(n_skipped).unwrap_or(target)
}
