//! Guarded statements whose plans the session keeps. Planning the statements of a round costs more than running them.
//!
//! They are named prepared statements. Behind a pooler, a name could stand for another client's statement, so there each is planned anew.

use std::sync::atomic::Ordering;

use deadpool_postgres::Object;
use futures_util::{FutureExt, future};
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;

use super::{IfAbandoned, Lent, Param, direct, run_and_commit, within_time};
use crate::error::Error;
use crate::queries::{BEGIN_GUARDED, KEEP_PLANS};
use crate::store::Store;

/// One outbox needs about a dozen. The limit is for a connection that serves many, because each plan takes memory on the server.
const MOST_KEPT: usize = 100;

/// A connection keeps plans once it was used this often. One that serves a single short run would never use them again.
const USES_BEFORE_KEEPING: usize = 10;

impl Store {
    /// Like [`Store::guarded`], for frequent statements whose plans don't depend on their parameters.
    pub(crate) async fn kept<const N: usize>(
        &self,
        statements: [(&str, &[Param<'_>]); N],
    ) -> Result<[Vec<Row>; N], Error> {
        let rows = self.kept_all(&statements, IfAbandoned::Cancel).await?;
        Ok(rows.try_into().unwrap_or_else(|_| unreachable!("as many answers as statements")))
    }

    /// Like [`Store::kept`], for a number of statements that is known only at run time.
    pub(crate) async fn kept_all(
        &self,
        statements: &[(&str, &[Param<'_>])],
        if_abandoned: IfAbandoned,
    ) -> Result<Vec<Vec<Row>>, Error> {
        let connection = Lent::of(self, if_abandoned).await?;
        let answer = within_time(Box::pin(async {
            if self.may_keep_plans(&connection).await? {
                match self.prepare_and_run(&connection, statements).await {
                    Err(error) if is_outdated(&error) => connection.statement_cache.clear(),
                    answer => return answer,
                }
            }
            self.plan_and_run(&connection, statements).await
        }))
        .await;
        if connection.statement_cache.size() > MOST_KEPT {
            connection.statement_cache.clear();
        }
        connection.give_back(answer)
    }

    async fn may_keep_plans(&self, connection: &Object) -> Result<bool, Error> {
        let is_new = Object::metrics(connection).recycle_count < USES_BEFORE_KEEPING;
        if is_new || self.has_met_pooler.load(Ordering::Relaxed) {
            return Ok(false);
        }
        if connection.statement_cache.size() > 0 {
            return Ok(true);
        }
        let is_direct = direct::is_direct(connection).await?;
        self.has_met_pooler.fetch_or(!is_direct, Ordering::Relaxed);
        Ok(is_direct)
    }

    /// Everything is sent at once, so that the server still writes a mark whose relay has run out of time. Statements that are not
    /// prepared yet therefore run without a name this time. Preparing can wait for a lock, so it happens within the transaction's limits.
    async fn prepare_and_run(
        &self,
        connection: &Object,
        statements: &[(&str, &[Param<'_>])],
    ) -> Result<Vec<Vec<Row>>, Error> {
        let texts = self.render(statements);
        let params: Vec<(Vec<_>, Vec<_>)> =
            statements.iter().map(|(_, params)| params.iter().cloned().unzip()).collect();
        let preparing: Vec<_> = std::iter::zip(&texts, &params)
            .map(|(sql, (_, types))| connection.prepare_typed_cached(sql, types))
            .collect();
        let run = async {
            let mut preparing = future::join_all(preparing).map(Result::<Vec<_>, _>::from_iter);
            let Some(prepared) = future::poll_immediate(&mut preparing).await else {
                let queries = std::iter::zip(&texts, statements)
                    .map(|(sql, (_, params))| connection.query_typed(sql, params))
                    .collect();
                let (prepared, rows) =
                    future::join(preparing, run_and_commit(connection, queries)).await;
                prepared?;
                return rows;
            };
            let prepared = prepared?;
            let queries = std::iter::zip(&prepared, &params)
                .map(|(statement, (values, _))| connection.query(statement, values))
                .collect();
            run_and_commit(connection, queries).await
        };
        let begin = format!("{BEGIN_GUARDED}; {KEEP_PLANS}");
        let (opened, rows) = future::join(connection.batch_execute(&begin), run).await;
        opened?;
        rows
    }
}

/// Whether the session has lost a statement, or a migration has changed its columns. The transaction was rolled back then.
fn is_outdated(error: &Error) -> bool {
    [SqlState::INVALID_SQL_STATEMENT_NAME.code(), SqlState::FEATURE_NOT_SUPPORTED.code()]
        .contains(&error.code())
}
