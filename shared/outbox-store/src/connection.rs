//! Runs statements on a pooled connection, with a time limit and with plans that don't depend on
//! statistics.

pub(crate) mod cancel;
mod direct;
pub mod ping;
pub(crate) mod pooled;
mod pooler;
mod prepared;
mod renewal;
pub(crate) mod renewing_pool;
mod route;
pub(crate) mod session;
mod session_pooler;
pub(crate) mod settings;
mod signature;
mod whole_bounds;

use std::sync::atomic::Ordering;

use futures_util::future::{self, OptionFuture};
use pooled::{ANSWER_WITHIN, IfAbandoned, PooledConnection};
use session::Route;
use settings::BEGIN_GUARDED;
use tokio_postgres::Row;

use crate::error::Error;
use crate::statement::{FromRows, Statement, sql};
use crate::store::Store;
use crate::time_limits::within;

/// Each method takes the statements of [`sql!`], and renders them for the store's schema.
impl Store {
    /// Takes a connection and runs one statement with the server's own planner settings. It opens a
    /// transaction only for [`Store::with_server_timeouts`] and [`Store::with_guards`].
    pub async fn query<T: FromRows>(&self, (file, params): Statement<'_>) -> Result<T, Error> {
        let sql = self.schema.statement(file);
        let mut connection = PooledConnection::acquire(self, IfAbandoned::Cancel).await?;
        let answer = within_time(async {
            reset_settings(&mut connection).await?;
            let query = connection.query_typed(&sql, params);
            let Some(begin) = self.begin_query else { return Ok(query.await?) };
            let answers = Box::pin(in_transaction(&connection, begin, vec![query]));
            Ok(answers.await?.swap_remove(0))
        })
        .await;
        connection.release(answer).map(T::from_rows)
    }

    /// Takes a connection and runs one statement in a transaction that [`BEGIN_GUARDED`] opens.
    pub async fn guarded<T: FromRows>(&self, statement: Statement<'_>) -> Result<T, Error> {
        Ok(T::from_rows(self.guarded_all(&[statement]).await?.swap_remove(0)))
    }

    /// Runs several statements in one guarded transaction.
    ///
    /// Everything is sent at once and answered in order, so that the transaction costs one round
    /// trip. The server turns the COMMIT into a rollback if a statement failed.
    pub async fn guarded_each<const N: usize>(
        &self,
        statements: [Statement<'_>; N],
    ) -> Result<[Vec<Row>; N], Error> {
        let rows = self.guarded_all(&statements).await?;
        Ok(rows.try_into().unwrap_or_else(|_| unreachable!("as many answers as statements")))
    }

    /// As [`Store::guarded_each`], for a number of statements that is known at run time only.
    pub(crate) async fn guarded_all(
        &self,
        statements: &[Statement<'_>],
    ) -> Result<Vec<Vec<Row>>, Error> {
        let mut connection = PooledConnection::acquire(self, IfAbandoned::Cancel).await?;
        let answer = within_time(Box::pin(self.plan_and_run(&mut connection, statements))).await;
        connection.release(answer)
    }

    /// Runs guarded statements with short time limits, so that a source whose table is locked soon
    /// frees its connection.
    pub(crate) async fn guarded_briefly(
        &self,
        statements: &[Statement<'_>],
    ) -> Result<Vec<Vec<Row>>, Error> {
        // One `set_config` query could set both, but RDS Proxy may pin the connection for it.
        let lock_timeout = sql!("relay/short_lock_timeout.sql");
        let statement_timeout = sql!("relay/short_statement_timeout.sql");
        let all = [&[lock_timeout, statement_timeout], statements].concat();
        Ok(self.guarded_all(&all).await?.split_off(2))
    }

    async fn plan_and_run(
        &self,
        connection: &mut PooledConnection<'_>,
        statements: &[Statement<'_>],
    ) -> Result<Vec<Vec<Row>>, Error> {
        reset_settings(connection).await?;
        let texts = self.render(connection, statements);
        let queries: Vec<_> = std::iter::zip(&texts, statements)
            .map(|(sql, (_, params))| connection.query_typed(sql, params))
            .collect();
        in_transaction(connection, BEGIN_GUARDED, queries).await
    }

    fn render(
        &self,
        connection: &PooledConnection<'_>,
        statements: &[Statement<'_>],
    ) -> Vec<String> {
        // Where each statement is planned again, `outbox.bounds` is cheaper, because the pooler's
        // sessions keep that function's plans.
        let is_worth_inlining = connection.session.route != Some(Route::OtherPooler);
        let may_inline = is_worth_inlining && self.has_no_bookmark.load(Ordering::Relaxed);
        let render = |file: &str| {
            let inlined = if may_inline { whole_bounds::inlined(file) } else { None };
            self.schema.statement(inlined.as_deref().unwrap_or(file))
        };
        statements.iter().map(|(file, _)| render(file)).collect()
    }
}

/// Resets the settings of prepared statements, so that they affect no other statement.
async fn reset_settings(connection: &mut PooledConnection<'_>) -> Result<(), Error> {
    if connection.session.has_settings {
        connection.batch_execute("RESET ALL").await?;
        connection.session.has_settings = false;
    }
    Ok(())
}

/// Runs the queries between `begin` and a COMMIT, in one round trip.
async fn in_transaction(
    connection: &PooledConnection<'_>,
    begin: &str,
    queries: Vec<impl Future<Output = Result<Vec<Row>, tokio_postgres::Error>>>,
) -> Result<Vec<Vec<Row>>, Error> {
    // Joined futures are first polled in order, and the first poll sends the statement.
    let begin = connection.batch_execute(begin);
    let commit = connection.batch_execute("COMMIT");
    let (opened, rows) = future::join(begin, run_then(queries, Some(commit))).await;
    opened?;
    rows
}

/// Sends the queries and the COMMIT behind them, without waiting in between.
async fn run_then(
    queries: Vec<impl Future<Output = Result<Vec<Row>, tokio_postgres::Error>>>,
    commit: Option<impl Future<Output = Result<(), tokio_postgres::Error>>>,
) -> Result<Vec<Vec<Row>>, Error> {
    let (rows, committed) =
        future::join(future::join_all(queries), OptionFuture::from(commit)).await;
    // A failed statement fails those behind it with 25P02, so the first error is the cause.
    let rows = rows.into_iter().collect::<Result<Vec<_>, _>>()?;
    committed.transpose()?;
    Ok(rows)
}

async fn within_time<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    within(ANSWER_WITHIN, work).await
}
