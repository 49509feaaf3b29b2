//! Remembers for a moment which databases failed to connect. A thousand sources then cost one
//! timeout, not a thousand.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use outbox_runtime::advice::Failure;

use super::limits::{DATABASES_TO_BE_DOWN, OUTAGE, SLOW_FAILURE};
use super::types::{Address, Name, Time, VisitCause};

/// The recent failures to connect, by server. One that is noted for [`VisitCause::Sweep`] holds for
/// every visit. One for [`VisitCause::Wake`] holds only for woken visits, which give a slow
/// connection up early.
#[derive(Default)]
pub(super) struct Outages(HashMap<(Name, VisitCause), ServerOutages>);

#[derive(Default)]
struct ServerOutages {
    by_login: HashMap<u64, Outage>,
    /// The databases that could not be reached since a connection to the server last succeeded.
    unreachable: HashSet<u64>,
    down: Option<Outage>,
}

struct Outage {
    failure: Failure,
    until: Time,
}

impl Outages {
    /// Why a connection would fail now, if that is known.
    pub(super) fn check(&self, address: &Address, cause: VisitCause, now: Time) -> Option<Failure> {
        let noted =
            [VisitCause::Sweep, cause].map(|cause| self.0.get(&(address.server.clone(), cause)));
        let outages = noted.into_iter().flatten();
        let outages =
            outages.flat_map(|server| [server.by_login.get(&address.login), server.down.as_ref()]);
        outages.flatten().find(|outage| now < outage.until).map(|outage| outage.failure.clone())
    }

    pub(super) fn on_failure(
        &mut self,
        address: &Address,
        cause: VisitCause,
        failure: &Failure,
        took: Duration,
        now: Time,
    ) {
        let server = self.0.entry((address.server.clone(), cause)).or_default();
        let outage = || Outage { failure: failure.clone(), until: now + OUTAGE };
        server.by_login.insert(address.login, outage());
        // Where secrets name the hosts, these databases may be on different servers.
        if failure.code == "database_unreachable"
            && took >= SLOW_FAILURE
            && !address.server.is_empty()
        {
            server.unreachable.insert(address.database);
            server.down = (server.unreachable.len() >= DATABASES_TO_BE_DOWN).then(outage);
        }
    }

    pub(super) fn on_connect(&mut self, address: &Address) {
        for cause in [VisitCause::Sweep, VisitCause::Wake] {
            if let Some(server) = self.0.get_mut(&(address.server.clone(), cause)) {
                server.by_login.remove(&address.login);
                server.unreachable.clear();
                server.down = None;
            }
        }
    }

    /// This process closes its connections, so a server that was full may have room again.
    pub(super) fn on_disconnect(&mut self, server: &Name) {
        if let Some(server) = self.0.get_mut(&(server.clone(), VisitCause::Sweep)) {
            server.by_login.retain(|_, outage| outage.failure.code != "database_busy");
        }
    }
}
