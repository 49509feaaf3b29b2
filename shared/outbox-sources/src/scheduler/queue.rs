//! The order of visits. A ticket passes three gates, and each lets a limited number in, first come first served:
//!
//! 1. Its lane on its server. So a wake never queues behind a whole sweep, or behind a hundred backlogs.
//! 2. Its lane in the process. That bounds the sockets and the memory. The oldest ticket goes first here, so that the sources of a
//!    crowded server don't wait twice.
//! 3. Its server's slots. That bounds the connections to the server.
//!
//! Only a limited number of tickets can pass another, so no source starves.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use super::types::{Limits, Name, Time};

/// How long a server keeps fewer slots after it has refused a connection.
const FEWER_SLOTS_FOR: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Lane {
    Wake,
    Sweep,
    /// Sources that had more to do after their turn.
    Backlog,
    /// Sources whose last visit was slow.
    Slow,
}

impl Lane {
    /// Backlogs and slow sources share their gates, so that together they leave one slot of each server free.
    fn gate(self) -> usize {
        match self {
            Self::Wake => 0,
            Self::Sweep => 1,
            Self::Backlog | Self::Slow => 2,
        }
    }
}

pub(super) struct Ticket {
    pub(super) source: Name,
    pub(super) server: Name,
    pub(super) lane: Lane,
    number: u64,
}

pub(super) struct Queue {
    n_slots: usize,
    /// Only those that have a ticket.
    servers: HashMap<Name, Server>,
    lanes: [Gate; 3],
    admitted: VecDeque<Ticket>,
    n_tickets: u64,
}

struct Server {
    lanes: [Gate; 3],
    slots: Gate,
    has_fewer_slots_until: Time,
}

struct Gate {
    limit: usize,
    n_inside: usize,
    waiting: VecDeque<Ticket>,
}

impl Gate {
    fn new(limit: usize) -> Self {
        Self { limit: limit.max(1), n_inside: 0, waiting: VecDeque::new() }
    }

    fn admit(&mut self) -> impl Iterator<Item = Ticket> {
        let n_admitted = self.limit.saturating_sub(self.n_inside).min(self.waiting.len());
        self.n_inside += n_admitted;
        self.waiting.drain(..n_admitted)
    }
}

impl Queue {
    pub(super) fn new(Limits { n_slots, n_visits, n_shares, .. }: Limits) -> Self {
        let lanes = [n_visits, n_visits, n_shares].map(Gate::new);
        Self { n_slots, servers: HashMap::new(), lanes, admitted: VecDeque::new(), n_tickets: 0 }
    }

    pub(super) fn push(&mut self, source: Name, name: &Name, lane: Lane) {
        self.n_tickets += 1;
        let ticket = Ticket { source, server: name.clone(), lane, number: self.n_tickets };
        let n_slots = self.n_slots;
        let server = self.servers.entry(name.clone()).or_insert_with(|| Server {
            lanes: [n_slots, n_slots, n_slots.saturating_sub(1)].map(Gate::new),
            slots: Gate::new(n_slots),
            has_fewer_slots_until: Time::ZERO,
        });
        server.lanes[lane.gate()].waiting.push_back(ticket);
        self.move_up(name, lane);
    }

    /// A ticket that has a slot. It must be released.
    pub(super) fn next_admitted(&mut self) -> Option<Ticket> {
        self.admitted.pop_front()
    }

    pub(super) fn release(&mut self, Ticket { server: name, lane, .. }: &Ticket, now: Time) {
        self.lanes[lane.gate()].n_inside -= 1;
        let server = self.server(name);
        server.lanes[lane.gate()].n_inside -= 1;
        server.slots.n_inside -= 1;
        if now >= server.has_fewer_slots_until {
            self.restore_slots(name);
        }
        self.move_up(name, *lane);
        if self.server(name).lanes.iter().all(|lane| lane.n_inside == 0) {
            self.servers.remove(name);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.servers.is_empty()
    }

    pub(super) fn n_visits(&self, server: &Name) -> usize {
        self.servers.get(server).map_or(0, |server| server.slots.n_inside)
    }

    /// Limits the server to its other visits.
    pub(super) fn give_up_slot(&mut self, server: &Name, now: Time) {
        let server = self.server(server);
        server.slots.limit = (server.slots.n_inside - 1).max(1);
        server.has_fewer_slots_until = now + FEWER_SLOTS_FOR;
    }

    pub(super) fn restore_slots(&mut self, server: &Name) {
        self.server(server).slots.limit = self.n_slots.max(1);
    }

    fn move_up(&mut self, server: &Name, lane: Lane) {
        let server = self.servers.get_mut(server).expect(HAS_TICKET);
        self.admitted.extend(server.slots.admit());
        let in_process = &mut self.lanes[lane.gate()];
        for ticket in server.lanes[lane.gate()].admit() {
            let n_older = in_process.waiting.partition_point(|it| it.number < ticket.number);
            in_process.waiting.insert(n_older, ticket);
        }
        for ticket in in_process.admit() {
            let slots = &mut self.servers.get_mut(&ticket.server).expect(HAS_TICKET).slots;
            slots.waiting.push_back(ticket);
            self.admitted.extend(slots.admit());
        }
    }

    fn server(&mut self, name: &Name) -> &mut Server {
        self.servers.get_mut(name).expect(HAS_TICKET)
    }
}

const HAS_TICKET: &str = "a server is kept while it has a ticket";
