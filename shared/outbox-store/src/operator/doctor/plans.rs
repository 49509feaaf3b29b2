//! Checks that the frequent statements use their indexes.

use tokio_postgres::Row;
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::connection::Param;
use crate::error::Error;
use crate::schema::role::Role;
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
const BACKLOG: &[&str] = &["message_fresh_idx", "message_dead_idx"];
const PURGE: &[&str] = &["message_pkey"];

impl Store {
    /// Runs `EXPLAIN` on that role's statements, without executing them. The planner has the
    /// settings of a real run, so it avoids table scans where it can.
    pub async fn plans(&self, role: Role) -> Result<Vec<Plan>, Error> {
        let token = Uuid::nil();
        let texts = vec!["doctor"];
        let numbers = vec![1_i32];
        let leased: [Param<'_>; 5] = [
            (&token, Type::UUID),
            (&"doctor", Type::TEXT),
            (&1_i64, Type::INT8),
            (&0_i32, Type::INT4),
            (&1_i32, Type::INT4),
        ];
        let texts: Param<'_> = (&texts, Type::TEXT_ARRAY);
        let numbers: Param<'_> = (&numbers, Type::INT4_ARRAY);
        let bytes: Param<'_> = (&1_i64, Type::INT8);
        let ids: Param<'_> = (&vec![0_i64], Type::INT8_ARRAY);
        let for_envelopes: Param<'_> = (&false, Type::BOOL);
        let claim = [&texts, &numbers, &ids, &bytes, &for_envelopes].map(Clone::clone);
        let claim = [&leased[..], &claim].concat();
        let claim_groups = [&texts, &texts, &numbers, &bytes, &for_envelopes].map(Clone::clone);
        let claim_groups = [&leased[..], &claim_groups].concat();
        let purge: [Param<'_>; 3] =
            [(&1_i64, Type::INT8), (&0_i64, Type::INT8), (&1_i64, Type::INT8)];

        let plans = match role {
            Role::Relay => vec![
                self.plan("claim", include_str!("../../relay/claim.sql"), &claim, CLAIM).await?,
                self.plan(
                    "claim_groups",
                    include_str!("../../relay/claim_groups.sql"),
                    &claim_groups,
                    CLAIM_GROUPS,
                )
                .await?,
                self.plan("backlog", include_str!("../status/backlog.sql"), &[], BACKLOG).await?,
            ],
            Role::Purge => {
                vec![self.plan("purge", include_str!("../purge/purge.sql"), &purge, PURGE).await?]
            }
            Role::Admin => vec![
                self.plan("backlog", include_str!("../status/backlog.sql"), &[], BACKLOG).await?,
            ],
            Role::Producer => Vec::new(),
        };
        Ok(plans)
    }

    async fn plan(
        &self,
        statement: &'static str,
        sql: &str,
        params: &[Param<'_>],
        indexes: &[&'static str],
    ) -> Result<Plan, Error> {
        let explain = format!("EXPLAIN (COSTS OFF) {sql}");
        let [lines] = self.guarded([(&explain, params)]).await?;
        let plan: Vec<String> = lines.iter().map(|line: &Row| line.get(0)).collect();
        let is_unused = |index: &&str| !plan.iter().any(|line| line.contains(*index));
        let unused_indexes = indexes.iter().copied().filter(is_unused).collect();
        Ok(Plan { statement, unused_indexes })
    }
}
