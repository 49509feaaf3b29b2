//! Visits every source. It needs only the list of names, so it works the same through the admin function.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use outbox_ops::{Failure, SourceName, SourceNames};

/// This bounds the sockets, and the invocations of the admin function.
const SERVERS_AT_ONCE: usize = 8;

/// A server counts as down when this many of its databases in a row can't be reached. One alone may hang behind a pooler.
const DATABASES_TO_BE_DOWN: usize = 3;

/// A quicker failure doesn't count against the server. It costs little, and a pooler may refuse only some databases.
const SLOW: Duration = Duration::from_millis(500);

/// Calls `work` for each source that may answer, and `done` for every source.
pub(crate) async fn visit_all<T>(
    names: &SourceNames,
    work: impl AsyncFn(&str) -> Result<T, Failure>,
    done: impl Fn(&str, Result<T, Failure>),
) {
    let mut by_server: BTreeMap<_, Vec<&SourceName>> = BTreeMap::new();
    for source in &names.sources {
        match &source.problem {
            Some(problem) => {
                done(
                    &source.name,
                    Err(Failure::usage(format!("it is defined wrongly: {problem}"))),
                );
            }
            None => by_server.entry(source.server).or_default().push(source),
        }
    }
    let visit = async |source: &SourceName, outages: &RefCell<Outages>| {
        let known = outages.borrow().of(source);
        let ended = if let Some(failure) = known {
            Err(failure)
        } else {
            let started = Instant::now();
            let ended = Box::pin(work(&source.name)).await;
            outages.borrow_mut().note(source, ended.as_ref().err(), started.elapsed());
            ended
        };
        done(&source.name, ended.map_err(|it| it.naming_source(Some(&source.name))));
    };
    let on_server = async |sources| {
        let outages = RefCell::default();
        let sources = stream::iter(in_order(sources));
        sources.for_each_concurrent(names.n_at_once.max(1), |source| visit(source, &outages)).await;
    };
    let servers = stream::iter(by_server.into_values());
    servers.for_each_concurrent(SERVERS_AT_ONCE, |sources| on_server(sources)).await;
}

/// One source of each database comes first, so that the first timeout shows what is down. The others follow by database, so that
/// they share connections.
fn in_order(sources: Vec<&SourceName>) -> Vec<&SourceName> {
    let mut seen = HashSet::new();
    let (mut first, mut others): (Vec<_>, Vec<_>) =
        sources.into_iter().partition(|source| seen.insert(source.database));
    others.sort_by_key(|source| source.database);
    first.append(&mut others);
    first
}

/// What could not be reached on one server. Unlike a relay, a command doesn't try again.
#[derive(Default)]
struct Outages {
    /// By database. `None` if it has answered, so that one lost connection fails only one source.
    databases: HashMap<Option<usize>, Option<Failure>>,
    n_in_a_row: usize,
    down: Option<Failure>,
}

impl Outages {
    fn of(&self, source: &SourceName) -> Option<Failure> {
        self.down.clone().or_else(|| self.databases.get(&source.database)?.clone())
    }

    fn note(&mut self, source: &SourceName, failure: Option<&Failure>, took: Duration) {
        let Some(failure) = failure.filter(|it| it.code == "database_unreachable") else {
            self.databases.insert(source.database, None);
            (self.n_in_a_row, self.down) = (0, None);
            return;
        };
        self.databases.entry(source.database).or_insert_with(|| Some(failure.clone()));
        if took < SLOW {
            return;
        }
        self.n_in_a_row += 1;
        let n_silent = self.databases.values().flatten().count();
        let has_gone_away = self.n_in_a_row >= 4 * DATABASES_TO_BE_DOWN;
        // Where secrets name the hosts, these databases may be on different servers.
        if source.server.is_some()
            && (n_silent.min(self.n_in_a_row) >= DATABASES_TO_BE_DOWN || has_gone_away)
        {
            self.down = Some(failure.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn databases_that_are_refused_at_once_do_not_fail_their_server() {
        let source = |n| SourceName {
            name: String::new(),
            server: Some(0),
            database: Some(n),
            problem: None,
        };
        let (mut outages, refused) =
            (Outages::default(), Failure::new("database_unreachable", String::new()));
        for n in 0..20 {
            outages.note(&source(n), Some(&refused), Duration::ZERO);
        }
        assert!(outages.of(&source(0)).is_some() && outages.of(&source(20)).is_none());
    }

    #[tokio::test]
    async fn a_silent_server_is_tried_by_its_first_visits_only_and_others_keep_their_cap() {
        for n_databases in [1, 2, 100] {
            let source = |n: usize| SourceName {
                name: format!("{}{n}", ["up", "down"][n % 2]),
                server: Some(n % 2),
                database: Some(n % (2 * n_databases)),
                problem: None,
            };
            let names = SourceNames { n_at_once: 4, sources: (0..1_000).map(source).collect() };
            let [n_tries, n_failed, n_open, most_open] = [0; 4].map(Cell::new);
            let work = async |name: &str| {
                let is_down = name.starts_with("down");
                let counter = if is_down { &n_tries } else { &n_open };
                counter.update(|n| n + 1);
                most_open.update(|n| n.max(n_open.get()));
                tokio::task::yield_now().await;
                if is_down {
                    tokio::time::sleep(SLOW).await;
                    return Err(Failure::new("database_unreachable", String::new()));
                }
                n_open.update(|n| n - 1);
                Ok(())
            };
            visit_all(&names, work, |_, ended| n_failed.update(|n| n + i32::from(ended.is_err())))
                .await;
            assert_eq!((n_failed.get(), most_open.get()), (500, 4));
            assert!(n_tries.get() <= 6, "{n_tries:?} tries for {n_databases} databases");
        }
    }
}
