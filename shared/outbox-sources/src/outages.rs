//! Remembers for a moment which databases of a server failed to connect. A thousand sources then cost one timeout, not a thousand.

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use outbox_ops::Failure;
use outbox_runtime::Database;

/// The code of a server that answers, but refuses the connection for now.
pub(crate) const BUSY: &str = "database_busy";

const REMEMBER_FOR: Duration = Duration::from_secs(10);

/// The server counts as down when this many of its databases in a row can't be reached. One alone may hang behind a pooler.
const DATABASES_TO_BE_DOWN: usize = 3;

/// A quicker failure doesn't count against the server. It costs little, and a pooler may refuse only some databases.
const SLOW: Duration = Duration::from_millis(200);

/// The times are the wall clock's, because the monotonic one may stand still in a frozen function.
#[derive(Default)]
pub(crate) struct Outages {
    /// A failure holds only for the same login, including its password.
    failed: Vec<(Database, (SystemTime, Failure))>,
    /// The databases that could not be reached since the server last answered.
    unreachable: HashSet<String>,
    down: Option<(SystemTime, Failure)>,
}

impl Outages {
    /// Why a connection would fail now, if that is known.
    pub(crate) fn check(&self, database: &Database, now: SystemTime) -> Result<(), Failure> {
        let own = self.failed.iter().filter(|(failed, _)| failed.is_same(database));
        let mut known = own.map(|(_, outage)| outage).chain(&self.down);
        known
            .find(|(at, _)| is_recent(*at, now))
            .map_or(Ok(()), |(_, failure)| Err(failure.clone()))
    }

    pub(crate) fn is_down(&self, now: SystemTime) -> bool {
        self.down.as_ref().is_some_and(|(at, _)| is_recent(*at, now))
    }

    /// This process has closed its connections, so a server that was full may have room now.
    pub(crate) fn all_closed(&mut self) {
        self.failed.retain(|(_, (_, failure))| failure.code != BUSY);
    }

    pub(crate) fn connected(&mut self) {
        self.unreachable.clear();
        self.down = None;
    }

    pub(crate) fn failed(
        &mut self,
        database: &Database,
        failure: &Failure,
        took: Duration,
        now: SystemTime,
    ) {
        self.failed.retain(|(_, (at, _))| is_recent(*at, now));
        self.failed.push((database.clone(), (now, failure.clone())));
        // Where secrets name the hosts, these databases may be on different servers.
        if failure.code == "database_unreachable" && took >= SLOW && !database.server().is_empty() {
            self.unreachable.insert(database.address());
            if self.unreachable.len() >= DATABASES_TO_BE_DOWN {
                let mut failure = failure.clone();
                failure.message = format!("its server is down: {}", failure.message);
                self.down = Some((now, failure));
            }
        }
    }
}

fn is_recent(at: SystemTime, now: SystemTime) -> bool {
    now.duration_since(at).is_ok_and(|age| age < REMEMBER_FOR)
}

#[cfg(test)]
mod tests {
    use outbox_runtime::{Program, Settings};

    use super::*;

    fn database(name: &str) -> Database {
        let url = ("OUTBOX_DATABASE_URL", format!("postgres://u@localhost/{name}"));
        Settings::from_vars(Program::Admin, [url]).expect("valid settings").database
    }

    #[test]
    fn a_full_server_is_tried_again_once_our_own_connections_are_closed() {
        let (mut outages, now) = (Outages::default(), SystemTime::now());
        for code in [BUSY, "database_sign_in"] {
            outages.failed(&database(code), &Failure::new(code, String::new()), SLOW, now);
        }
        outages.all_closed();
        assert!(outages.check(&database(BUSY), now).is_ok());
        assert!(outages.check(&database("database_sign_in"), now).is_err());
    }

    #[test]
    fn one_database_that_hangs_fails_alone_and_three_in_a_row_fail_their_server_for_a_moment() {
        let (mut outages, now) = (Outages::default(), SystemTime::now());
        let silent = Failure::new("database_unreachable", String::new());
        for name in ["a", "a", "a", "b"] {
            outages.failed(&database(name), &silent, SLOW, now);
        }
        outages.failed(&database("c"), &Failure::new("database_sign_in", String::new()), SLOW, now);
        outages.failed(&database("refused"), &silent, Duration::ZERO, now);
        let works = |outages: &Outages, name, now| outages.check(&database(name), now).is_ok();
        assert_eq!(["a", "c", "e"].map(|name| works(&outages, name, now)), [false, false, true]);

        outages.failed(&database("d"), &silent, SLOW, now);
        assert!(!works(&outages, "e", now));
        assert!(
            works(&outages, "e", now + REMEMBER_FOR) && works(&outages, "a", now + REMEMBER_FOR)
        );
    }

    #[test]
    fn a_wrong_password_does_not_fail_a_source_that_has_the_right_one() {
        let with = |password| {
            let url = ("OUTBOX_DATABASE_URL", format!("postgres://u:{password}@localhost/shop"));
            Settings::from_vars(Program::Admin, [url]).expect("valid settings").database
        };
        let (mut outages, now) = (Outages::default(), SystemTime::now());
        outages.failed(&with("wrong"), &Failure::new("database_sign_in", String::new()), SLOW, now);
        assert!(
            outages.check(&with("wrong"), now).is_err()
                && outages.check(&with("right"), now).is_ok()
        );
    }
}
