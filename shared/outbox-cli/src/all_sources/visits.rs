//! Has the scheduler visit each source once. It needs only the list of names, so it works the same
//! through the admin function.

use std::cell::RefCell;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use outbox_ops::{Failure, SourceName, SourceNames};
use outbox_sources::scheduler::{Address, Limits, Name, Visit, VisitOutcome};
use outbox_sources::{Catalogue, Driver, Host};

/// Each source's name, and how the work on it ended.
pub(crate) type SourceResults<T> = Vec<(String, Result<T, Failure>)>;

/// It doesn't know the type of the results, so the driver is compiled once for all verbs.
struct CommandVisits<'a> {
    work: &'a dyn Fn(Name) -> LocalBoxFuture<'a, Result<(), Failure>>,
    failed: &'a dyn Fn(&str, Failure),
    /// The admin function doesn't say which sources share a password.
    knows_logins: bool,
}

/// Calls `work` for each source that may answer, and `done` for every source. Give the `catalogue`
/// whose connections `work` leaves open.
pub(super) async fn visit_all<T>(
    names: &SourceNames,
    catalogue: Option<&Catalogue>,
    work: impl AsyncFn(&str) -> Result<T, Failure>,
    done: impl Fn(&str, Result<T, Failure>),
) {
    let (work, done) = (&work, &done);
    let visit = async |name: Name| work(&name).await.map(|result| done(&name, Ok(result)));
    let visits = CommandVisits {
        work: &|name| visit(name).boxed_local(),
        failed: &|name, failure| done(name, Err(failure)),
        knows_logins: catalogue.is_some(),
    };
    sweep(names, catalogue, &visits).await;
}

async fn sweep(names: &SourceNames, catalogue: Option<&Catalogue>, visits: &CommandVisits<'_>) {
    let mut listed = Vec::new();
    for source in &names.sources {
        match &source.problem {
            Some(problem) => {
                let failure = Failure::usage(format!("it is defined wrongly: {problem}"));
                (visits.failed)(&source.name, failure);
            }
            None => listed.push((Name::from(&*source.name), address(source, catalogue))),
        }
    }
    let driver = Driver::new(Limits::for_sweep(names.n_at_once));
    driver.with(|scheduler, now| {
        scheduler.set_sources(listed.into_iter(), now);
        scheduler.request_sweep_of_all(now);
    });
    driver.run(visits, catalogue.map(|it| &it.connections)).await;
}

fn address(source: &SourceName, catalogue: Option<&Catalogue>) -> Address {
    if let Some(outbox) = catalogue.and_then(|it| it.last().find(&source.name).ok()) {
        return outbox.address();
    }
    let server = source.server.map_or_default(|number| number.to_string());
    let database = source.database.unwrap_or_default() as u64;
    Address { server: server.into(), database, login: database }
}

impl Host for CommandVisits<'_> {
    async fn visit(&self, visit: &Visit) -> VisitOutcome {
        // The scheduler may repeat a visit that could not connect, so one that has changed messages
        // doesn't count.
        let is_connection = |failure: &Failure| match &*failure.code {
            _ if failure.operation.is_some() => false,
            "database_unreachable" | "database_busy" => true,
            "database_sign_in" | "database_tls" | "database_credentials" => self.knows_logins,
            _ => false,
        };
        match (self.work)(visit.source.clone()).await {
            Err(failure) if is_connection(&failure) => VisitOutcome::NotConnected(failure),
            Err(failure) => VisitOutcome::Failed(failure),
            Ok(()) => VisitOutcome::DONE,
        }
    }

    fn report_failure(&self, source: &str, failure: Failure, _: bool) {
        (self.failed)(source, failure);
    }
}

/// Collects the results, and shows the progress on a terminal.
pub(super) struct Bar<T> {
    progress: ProgressBar,
    visited: RefCell<SourceResults<T>>,
}

impl<T> Bar<T> {
    pub(super) fn new(names: &SourceNames) -> Self {
        let style = ProgressStyle::with_template("{bar:32} {pos} of {len} sources, {eta} left");
        let progress = ProgressBar::new(names.sources.len() as u64)
            .with_style(style.expect("the template is well formed"))
            .with_finish(ProgressFinish::AndClear);
        progress.tick();
        Self { progress, visited: RefCell::default() }
    }

    pub(super) fn add(&self, name: &str, result: Result<T, Failure>) {
        self.visited.borrow_mut().push((name.to_owned(), result));
        self.progress.inc(1);
    }

    pub(super) fn finish(self) -> SourceResults<T> {
        self.visited.take()
    }
}

/// [`visit_all`] with a progress bar, for work that closes its own connections.
pub(crate) async fn visit_with_bar<T>(
    names: &SourceNames,
    work: impl AsyncFn(&str) -> Result<T, Failure>,
) -> SourceResults<T> {
    let bar = Bar::new(names);
    visit_all(names, None, work, |name, result| bar.add(name, result)).await;
    bar.finish()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// The other server's sources are still visited four at a time.
    #[tokio::test]
    async fn an_unreachable_server_is_skipped_after_a_few_tries() {
        for n_databases in [1, 2, 100] {
            let source = |n: usize| SourceName {
                name: format!("{}{n}", ["up", "down"][n % 2]),
                server: Some(n % 2),
                database: Some(n % (2 * n_databases)),
                problem: None,
            };
            let sources = (0..1_000).map(source).collect();
            let names = SourceNames { n_at_once: 4, sources, notes: Vec::new() };
            let [n_tries, n_failed, n_open, most_open] = [0; 4].map(Cell::new);
            let work = async |name: &str| {
                let is_down = name.starts_with("down");
                let counter = if is_down { &n_tries } else { &n_open };
                counter.update(|n| n + 1);
                most_open.update(|n| n.max(n_open.get()));
                tokio::task::yield_now().await;
                if is_down {
                    tokio::time::sleep(std::time::Duration::from_millis(500)).await;
                    return Err(Failure::new("database_unreachable", String::new()));
                }
                n_open.update(|n| n - 1);
                Ok(())
            };
            visit_all(&names, None, work, |_, ended| {
                n_failed.update(|n| n + i32::from(ended.is_err()));
            })
            .await;
            assert_eq!((n_failed.get(), most_open.get()), (500, 4));
            assert!(n_tries.get() <= 6, "{n_tries:?} tries for {n_databases} databases");
        }
    }
}
