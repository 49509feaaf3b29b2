//! A statement that is prepared for one transaction. That works behind any pooler, because a
//! transaction keeps its session, and the statement is closed before the transaction ends.

use tokio_postgres::{Row, Statement, Transaction};

use super::direct::is_direct;
use super::signature::signed;
use crate::error::Error;
use crate::statement::Param;

/// Dropping it closes the statement. It borrows the transaction, which therefore can't end first.
pub(crate) struct PreparedInTransaction<'a> {
    transaction: &'a Transaction<'a>,
    sql: &'a str,
    /// `None` if the statement could not be prepared, and is planned each time.
    statement: Option<Statement>,
    signature: Vec<Param<'static>>,
}

impl<'a> PreparedInTransaction<'a> {
    /// Only the types of `params` count. The transaction must not have done anything yet, because
    /// a failure to prepare starts it again.
    pub(crate) async fn new(
        transaction: &'a Transaction<'a>,
        sql: &'a str,
        params: &[Param<'_>],
    ) -> Result<Self, Error> {
        let is_direct = is_direct(transaction.client()).await?;
        let signature = if is_direct { Vec::new() } else { signed(sql, &[]) };
        let types = params.iter().map(|(_, it)| it).chain(signature.iter().map(|(_, it)| it));
        let types: Vec<_> = types.cloned().collect();
        // Behind a pooler, another client may have left the same name in the session. Any other
        // cause will fail the statement's first run too, and is reported then.
        let statement = transaction.prepare_typed(sql, &types).await.ok();
        if statement.is_none() {
            transaction.batch_execute("ROLLBACK AND CHAIN").await?;
        }
        Ok(Self { transaction, sql, statement, signature })
    }

    pub(crate) async fn query_one(&self, params: &[Param<'_>]) -> Result<Row, Error> {
        let Some(statement) = &self.statement else {
            return Ok(self.transaction.query_typed_one(self.sql, params).await?);
        };
        let all = [params, &self.signature].concat();
        let values: Vec<_> = all.iter().map(|(value, _)| *value).collect();
        Ok(self.transaction.query_one(statement, &values).await?)
    }
}
