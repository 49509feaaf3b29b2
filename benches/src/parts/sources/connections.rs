//! Counts a server's connections from its log. Sampling `pg_stat_activity` would miss the short
//! ones.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use crate::cluster::Cluster;

/// A server needs a moment to end a session whose socket was closed.
const TIME_TO_END: Duration = Duration::from_secs(2);

/// Counts the connections that are opened from its start on.
pub(super) struct Counter<'a> {
    server: &'a Cluster,
    log_offset: usize,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Connections {
    pub(super) n_opened: usize,
    pub(super) most_at_once: usize,
    pub(super) n_open: usize,
}

impl<'a> Counter<'a> {
    pub(super) fn start(server: &'a Cluster) -> Self {
        Self { server, log_offset: server.log().len() }
    }

    /// Waits a moment for open connections to end.
    pub(super) async fn finish(&self) -> Connections {
        let deadline = Instant::now() + TIME_TO_END;
        loop {
            let connections = Connections::in_log(&self.server.log()[self.log_offset..]);
            if connections.n_open == 0 || Instant::now() >= deadline {
                return connections;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

impl Connections {
    /// Each line starts with a process id.
    fn in_log(log: &str) -> Self {
        let (mut counted, mut open) = (Self::default(), HashSet::new());
        for (process, text) in log.lines().filter_map(|line| line.split_once(" LOG:  ")) {
            if text.starts_with("connection received") {
                open.insert(process);
                counted.n_opened += 1;
                counted.most_at_once = counted.most_at_once.max(open.len());
            } else if text.starts_with("disconnection") {
                open.remove(process);
            }
        }
        Self { n_open: open.len(), ..counted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_from_before_the_start_does_not_count() {
        let log = "2 LOG:  connection received: host=127.0.0.1\n\
                   1 LOG:  disconnection: session time: 0:00:09\n\
                   3 LOG:  connection received: host=127.0.0.1\n\
                   3 LOG:  connection authorized: user=postgres\n\
                   2 LOG:  disconnection: session time: 0:00:01\n\
                   4 LOG:  connection received: host=127.0.0.1\n\
                   4 LOG:  disconnection: session time: 0:00:01\n";
        assert_eq!(
            Connections::in_log(log),
            Connections { n_opened: 3, most_at_once: 2, n_open: 1 }
        );
    }
}
