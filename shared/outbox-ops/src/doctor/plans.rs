//! Reports frequent statements that don't use their indexes.

use outbox_runtime::advice::Command;
use outbox_store::statement::sql;
use outbox_store::{Error, Login, Plan, Store};

use super::finding::Finding;

/// The indexes that each statement needs. Without one, it reads the whole table or all sent
/// messages.
const BACKLOG: &[&str] = &["message_fresh_idx", "message_dead_idx"];
const PURGE: &[&str] = &["message_pkey"];

/// The plans of that role's statements.
pub(super) async fn find(store: &Store, role: Login) -> Result<Vec<Plan>, Error> {
    let mut plans = if role == Login::Relay { store.claim_plans().await? } else { Vec::new() };
    if matches!(role, Login::Relay | Login::Admin) {
        plans.push(store.plan("backlog", sql!("../status/backlog.sql"), BACKLOG).await?);
    }
    if role == Login::Purge {
        // The values only have to be of the right types.
        let purge = sql!("../purge/purge.sql", 1_i64, 0_i64, 1_i64, "{}");
        plans.push(store.plan("purge", purge, PURGE).await?);
    }
    Ok(plans)
}

/// One problem for each such statement, or else one finding that all are fine.
pub(super) fn judge(plans: &[Plan], schema: &str) -> Vec<Finding> {
    let strays = plans.iter().filter(|plan| !plan.unused_indexes.is_empty());
    let mut findings: Vec<_> = strays.map(|plan| unused_index(plan, schema)).collect();
    if findings.is_empty() && !plans.is_empty() {
        let names: Vec<_> = plans.iter().map(|plan| plan.statement).collect();
        let said = format!("these queries use their indexes: {}", names.join(", "));
        findings.push(Finding::ok("plans", said));
    }
    findings
}

fn unused_index(Plan { statement, unused_indexes }: &Plan, schema: &str) -> Finding {
    let indexes = unused_indexes.join(", ");
    Finding::problem(
        "plans",
        format!(
            "query {statement} does not use {indexes}, so it slows down as the table grows. If an \
             index is missing, run `{}`. Otherwise run \
             `REINDEX TABLE CONCURRENTLY {schema}.message`",
            Command::new("migrate")
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity;
    use super::*;

    #[test]
    fn a_statement_that_ignores_its_index_is_a_problem_that_names_both() {
        let plan = |statement, unused: &[&'static str]| Plan {
            statement,
            unused_indexes: unused.to_vec(),
        };
        let findings = judge(&[plan("claim", &["message_fresh_idx"]), plan("backlog", &[])], "o");
        assert_eq!(findings.len(), 1);
        assert_eq!(findings[0].severity, Severity::Problem);
        assert!(["claim", "message_fresh_idx"].iter().all(|it| findings[0].advice.contains(it)));

        let findings = judge(&[plan("claim", &[]), plan("backlog", &[])], "o");
        assert_eq!(findings[0].severity, Severity::Ok);
        assert!(findings[0].advice.ends_with("claim, backlog"), "{findings:?}");
        assert!(judge(&[], "o").is_empty());
    }
}
