//! Checks that the frequent statements use their indexes.

use uuid::Uuid;

use crate::error::Error;
use crate::statement::{Statement, params};
use crate::store::Store;

/// How the server would run a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The statement's name.
    pub statement: &'static str,
    /// The indexes that it needs, but the plan doesn't use.
    pub unused_indexes: Vec<&'static str>,
}

/// The indexes that each statement needs. Without one, it reads the whole table or all sent
/// messages.
const CLAIM: &[&str] = &["message_fresh_idx", "message_scheduled_idx"];
const CLAIM_GROUPS: &[&str] = &["message_group_idx"];

impl Store {
    /// Runs `EXPLAIN` on both claims.
    pub async fn claim_plans(&self) -> Result<Vec<Plan>, Error> {
        // The values only have to be of the right types.
        let (token, names, quotas, ids) = (Uuid::nil(), vec!["doctor"], vec![1_i32], vec![0_i64]);
        let lease = params![token, "doctor", 1_i64, 0_i32, 1_i32];
        let claim = [lease, params![names, quotas, ids, 1_i64, false]].concat();
        let claim = (include_str!("claim.sql"), &claim[..]);
        let claim_groups = [lease, params![names, names, quotas, 1_i64, false]].concat();
        let claim_groups = (include_str!("claim_groups.sql"), &claim_groups[..]);
        Ok(vec![
            self.plan("claim", claim, CLAIM).await?,
            self.plan("claim_groups", claim_groups, CLAIM_GROUPS).await?,
        ])
    }

    /// Runs `EXPLAIN` on a statement, without executing it. The planner has the settings of a real
    /// run, so it avoids table scans where it can.
    pub async fn plan(
        &self,
        statement: &'static str,
        (file, params): Statement<'_>,
        indexes: &[&'static str],
    ) -> Result<Plan, Error> {
        let explain = format!("EXPLAIN (COSTS OFF) {file}");
        let plan: Vec<String> = self.guarded((&explain, params)).await?;
        let is_unused = |index: &&str| !plan.iter().any(|line| line.contains(*index));
        let unused_indexes = indexes.iter().copied().filter(is_unused).collect();
        Ok(Plan { statement, unused_indexes })
    }
}
