//! Guarded statements whose plans the session keeps. Planning the statements of a round costs more
//! than running them.
//!
//! They are named prepared statements. What a connection does depends on its route:
//!
//! | Route | Statements | The planner's settings and the time limits |
//! | --- | --- | --- |
//! | Direct, in the store's own pool | prepared | set for the session, until another kind of statement comes |
//! | Direct, in an application's pool | prepared | set for each transaction |
//! | A pooler in session mode | prepared, with a signature | as for direct, once the mode is confirmed |
//! | A pooler that tracks statements | prepared, with a signature | set for each transaction |
//! | Any other pooler | planned each time | set for each transaction |

use futures_util::future::OptionFuture;
use futures_util::{FutureExt, future};
use tokio_postgres::Row;
use tokio_postgres::error::{Severity, SqlState};

use super::ping::{Ping, is_alive};
use super::session::{Route, SessionPooler};
use super::settings::{BEGIN_GUARDED, KEEP_PLANS, SESSION_SETTINGS};
use super::{IfAbandoned, PooledConnection, run_then, signature, within_time};
use crate::error::Error;
use crate::statement::Param;
use crate::store::Store;

/// One outbox needs about a dozen. The limit is for a connection that serves many, because each
/// plan takes memory on the server.
const MAX_PREPARED: usize = 100;

impl Store {
    /// Like [`Store::guarded`], for frequent statements whose plans don't depend on their
    /// parameters.
    pub(crate) async fn prepared<const N: usize>(
        &self,
        statements: [(&str, &[Param<'_>]); N],
    ) -> Result<[Vec<Row>; N], Error> {
        let rows = self.prepared_all(&statements, IfAbandoned::Cancel).await?;
        Ok(one_each(rows))
    }

    /// Like [`Store::prepared_all`], for idempotent statements. They share the round trip of an
    /// idle connection's ping, because they can be repeated if it fails.
    pub(crate) async fn polled(
        &self,
        statements: &[(&str, &[Param<'_>])],
    ) -> Result<Vec<Vec<Row>>, Error> {
        loop {
            let mut connection =
                PooledConnection::acquire_without_ping(self, IfAbandoned::Cancel).await?;
            let mut ping = None;
            if connection.needs_ping() {
                // A transaction pooler may give the session away after the ping's answer.
                if self.has_session_to_itself(&connection) {
                    ping = Some(Ping::send(&connection).await);
                } else if !is_alive(&connection).await {
                    connection.close();
                    continue;
                }
            }

            let answered = OptionFuture::from(ping.map(Ping::gets_answer));
            let pinged = answered.map(|it| if it == Some(false) { Err(()) } else { Ok(()) });
            let answer = within_time(Box::pin(self.run_prepared(&mut connection, statements)));
            match future::try_join(pinged, answer.map(Ok)).await {
                Ok(((), answer)) => return connection.release(answer),
                Err(()) => connection.close(),
            }
        }
    }

    /// Like [`Store::prepared`], for a number of statements that is known only at run time.
    pub(crate) async fn prepared_all(
        &self,
        statements: &[(&str, &[Param<'_>])],
        if_abandoned: IfAbandoned,
    ) -> Result<Vec<Vec<Row>>, Error> {
        let mut connection = PooledConnection::acquire(self, if_abandoned).await?;
        let answer = within_time(Box::pin(self.run_prepared(&mut connection, statements))).await;
        connection.release(answer)
    }

    fn has_session_to_itself(&self, connection: &PooledConnection<'_>) -> bool {
        connection.session.route == Some(Route::Direct)
            || self.sessions.session_pooler() == SessionPooler::Confirmed
    }

    async fn run_prepared(
        &self,
        connection: &mut PooledConnection<'_>,
        statements: &[(&str, &[Param<'_>])],
    ) -> Result<Vec<Vec<Row>>, Error> {
        if connection.statement_cache.size() > MAX_PREPARED {
            connection.statement_cache.clear();
        }

        if connection.session.is_busy && connection.session.route.is_none() {
            connection.session.route = Some(Route::of(connection, &self.sessions).await?);
        }
        let Some(route) = connection.session.route.filter(|it| *it != Route::OtherPooler) else {
            return self.plan_and_run(connection, statements).await;
        };

        if self.has_session_to_itself(connection)
            && self.owns_pool
            && !connection.session.has_settings
        {
            connection.batch_execute(SESSION_SETTINGS).await?;
            connection.session.has_settings = true;
        }

        match self.prepare_and_run(connection, statements).await {
            Err(error) if is_about_the_name(&error) => {
                connection.statement_cache.clear();
                if route != Route::Direct {
                    connection.session.route = Some(Route::OtherPooler);
                }
                self.plan_and_run(connection, statements).await
            }
            answer => answer,
        }
    }

    /// Everything is sent at once, so that the server still writes a mark whose relay has run out
    /// of time. Statements that are not prepared yet therefore run without a name this time.
    /// Preparing can wait for a lock, so it happens within the transaction's limits.
    async fn prepare_and_run(
        &self,
        connection: &PooledConnection<'_>,
        statements: &[(&str, &[Param<'_>])],
    ) -> Result<Vec<Vec<Row>>, Error> {
        let texts = self.render(connection, statements);
        let params: Vec<(Vec<_>, Vec<_>)> = std::iter::zip(&texts, statements)
            .map(|(sql, (_, params))| match connection.session.route {
                Some(Route::Direct) => params.iter().cloned().unzip(),
                _ => signature::signed(sql, params).into_iter().unzip(),
            })
            .collect();
        let preparing: Vec<_> = std::iter::zip(&texts, &params)
            .map(|(sql, (_, types))| connection.prepare_typed_cached(sql, types))
            .collect();

        // With the settings in force, a lone statement can be its own transaction.
        let begin = match (connection.session.has_settings, statements.len()) {
            (true, 1) => None,
            (true, _) => Some("BEGIN".to_owned()),
            (false, _) => Some(format!("{BEGIN_GUARDED}; {KEEP_PLANS}")),
        };
        let begin = begin.as_deref();

        let mut preparing = future::join_all(preparing).map(Result::<Vec<_>, _>::from_iter);
        let commit = || begin.map(|_| connection.batch_execute("COMMIT"));
        let run = async {
            let Some(prepared) = future::poll_immediate(&mut preparing).await else {
                let queries = std::iter::zip(&texts, statements)
                    .map(|(sql, (_, params))| connection.query_typed(sql, params))
                    .collect();
                let (prepared, rows) = future::join(preparing, run_then(queries, commit())).await;
                // A lone statement has committed even if its preparing failed. In a transaction,
                // that failure is the cause.
                return rows.map_err(|error| prepared.err().map_or(error, Error::from));
            };

            let prepared = prepared?;
            let queries = std::iter::zip(&prepared, &params)
                .map(|(statement, (values, _))| connection.query(statement, values))
                .collect();
            run_then(queries, commit()).await
        };

        let begin = OptionFuture::from(begin.map(|sql| connection.batch_execute(sql)));
        let (opened, rows) = future::join(begin, run).await;
        opened.transpose()?;
        rows
    }
}

fn one_each<const N: usize>(answers: Vec<Vec<Row>>) -> [Vec<Row>; N] {
    answers.try_into().unwrap_or_else(|_| unreachable!("as many answers as statements"))
}

/// Whether the statements may succeed without their names. The transaction was rolled back then.
fn is_about_the_name(error: &Error) -> bool {
    let Error::Database(error) = error else { return false };
    let Some(error) = error.as_db_error() else { return false };
    let states = [
        SqlState::INVALID_SQL_STATEMENT_NAME, // The session has lost the statement.
        SqlState::FEATURE_NOT_SUPPORTED,      // A migration has changed its columns.
        SqlState::DUPLICATE_PSTATEMENT,       // Another client has the name.
        SqlState::PROTOCOL_VIOLATION, // That client's statement has more or fewer parameters.
        SqlState::DATATYPE_MISMATCH,  // It has another signature.
    ];
    let is_unreadable_value = error.code().code().starts_with("22");
    error.parsed_severity() == Some(Severity::Error)
        && (states.contains(error.code()) || is_unreadable_value)
}
