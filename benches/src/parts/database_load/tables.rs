//! The database's CPU as a multiple of the poller's for the manual, and beside the peers'.

use super::measure::{Sender, Trouble};
use super::{AtRate, POLLER, RELAY, RELAYS};
use crate::parts::system::System;
use crate::spread::{Ranking, Spread};
use crate::table::Table;

const TITLE: &str = "Load on the database";

type Figure<'a> = fn(&AtRate<'a>, Sender<'a>) -> Option<Spread>;

pub(super) fn over_poller(all: &[AtRate<'_>]) -> Table {
    let mut table = Table::new(TITLE, &[""]);
    table.head.extend(all.iter().map(column));
    "The CPU time that Postgres spends on the relay, as a multiple of that for a textbook poller, \
     which keeps no order. Producers, vacuum and a pooler don't count."
        .clone_into(&mut table.about);
    for relay in RELAYS {
        let label = format!("{} (groups: {})", name(all, relay), relay.groups.label());
        table.add_row(label, all.iter().map(|at_rate| at_rate.cpu_ratio(relay, POLLER).cell()));
    }
    let label = format!("{}: ms of CPU a second", name(all, POLLER));
    table.add_row(label, all.iter().map(|at_rate| cell(at_rate, POLLER, AtRate::cpu_ms)));
    table
}

pub(super) fn with_peers<'a>(all: &[AtRate<'a>], peers: &[Sender<'a>]) -> Table {
    let mut table = Table::new(TITLE, &[""]);
    table.head.extend(all.iter().map(column));
    "The milliseconds of CPU that Postgres spends on the sender's sessions in each second, and the \
     median latency in milliseconds. Messages have no groups, and come at random moments. \
     Producers and vacuum don't count."
        .clone_into(&mut table.about);
    let mut ranking = Ranking::where_less_is_better();
    let figures: [(&str, Figure<'a>); 2] = [("CPU", AtRate::cpu_ms), ("Latency", AtRate::p50_ms)];
    for (label, figure) in figures {
        for &sender in std::iter::once(&RELAY).chain(peers) {
            let cells = all.iter().map(|at_rate| cell(at_rate, sender, figure));
            table.add_row(format!("{label}: {}", name(all, sender)), cells);
        }
        for at_rate in all {
            let Some(relay) = figure(at_rate, RELAY) else { continue };
            let measured = peers.iter().filter_map(|&sender| match sender.system {
                System::Peer(peer) => Some((peer.name(), figure(at_rate, sender)?)),
                _ => None,
            });
            let label = format!("{label}, {}", column(at_rate));
            ranking.add(&label, relay, &measured.collect::<Vec<_>>());
        }
    }
    table.notes.extend(ranking.markdown());
    table
}

fn column(at_rate: &AtRate<'_>) -> String {
    match at_rate.rate {
        0 => "idle".to_owned(),
        rate => format!("{rate} a second"),
    }
}

fn name<'a>(all: &[AtRate<'a>], sender: Sender<'a>) -> String {
    all[0].samples(sender)[0].name.clone()
}

/// The figure, or why there is none.
fn cell<'a>(at_rate: &AtRate<'a>, sender: Sender<'a>, figure: Figure<'a>) -> String {
    let had = |trouble| at_rate.samples(sender).iter().any(|it| it.trouble == Some(trouble));
    match figure(at_rate, sender) {
        Some(spread) => spread.cell(),
        None if had(Trouble::FellBehind) => "fell behind".to_owned(),
        None if had(Trouble::LateProducers) => "late producers".to_owned(),
        None => String::new(),
    }
}
