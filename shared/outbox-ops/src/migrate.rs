//! `migrate`, for the command line and the admin function. It needs the schema's owner, so it takes
//! a connection, not a store.

use std::fmt;

use outbox_runtime::advice::Command;
use outbox_store::{
    Admission, Client, Error, Renamed, Repairs, SCHEMA_VERSION, Schema, UpToDate, bring_up_to_date,
    lacking_in, pending_migrations,
};
use serde::{Deserialize, Serialize};

use crate::advice::from_store;

/// A request to bring the schema up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Migrate {
    /// Only report what is missing.
    pub check: bool,
}

/// The result of [`Migrate`]. Its text is what `outbox migrate` prints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
#[non_exhaustive]
pub enum Migrated {
    /// Nothing was changed.
    #[non_exhaustive]
    Checked {
        /// Migrations to apply.
        pending: Vec<String>,
        /// Statements that would repair the database.
        missing: Vec<String>,
        /// Differences that only a person can repair.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        unrepaired: Vec<String>,
    },
    /// The migrations were run.
    #[non_exhaustive]
    Done {
        /// Migrations that this call applied.
        applied: Vec<String>,
        /// Statements that repaired the database.
        repaired: Vec<String>,
        /// Whether this call completed an upgrade.
        finished: bool,
        /// Why the upgrade has to wait.
        unfinished: Vec<String>,
        /// Differences that only a person can repair.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        unrepaired: Vec<String>,
        /// After a new install, the roles that got further rights on it from default privileges.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        extra_grantees: Vec<String>,
    },
}

/// The admin function's reply to `migrate`, which also sets up logins.
#[derive(Debug, Serialize, Deserialize)]
pub struct MigrateReport {
    /// Whether the schema and the logins lack nothing.
    pub ready: bool,
    /// What was done to the schema.
    #[serde(flatten)]
    pub schema: Migrated,
    /// The SQL that was run for logins, or that a check would run.
    pub logins: Vec<String>,
    /// Logins that can't be set up.
    pub problems: Vec<String>,
    /// Set if the outbox now belongs to another source than before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renamed: Option<Renamed>,
    /// See [`Migrated::access_to_report`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Admission>,
}

impl Migrate {
    /// Runs it on a direct connection of the schema's owner.
    pub async fn execute(self, client: &mut Client, schema: &Schema) -> Result<Migrated, Error> {
        if self.check {
            let pending = pending_migrations(client, schema).await?;
            let pending: Vec<_> = pending.into_iter().map(str::to_owned).collect();
            let lacking = lacking_in(client, schema).await?;
            let missing = statements(&lacking);
            return Ok(Migrated::Checked { pending, missing, unrepaired: unrepaired(&lacking) });
        }
        let UpToDate { applied, repaired, finished, unfinished, extra_grantees, .. } =
            bring_up_to_date(client, schema).await?;
        Ok(Migrated::Done {
            applied,
            repaired: statements(&repaired),
            finished,
            unfinished,
            unrepaired: unrepaired(&repaired),
            extra_grantees,
        })
    }
}

fn unrepaired(repairs: &Repairs) -> Vec<String> {
    repairs.left.iter().map(|text| from_store(text)).collect()
}

impl Migrated {
    /// Whether the outbox is new: this call has installed it, or a check has found none.
    pub fn is_install(&self) -> bool {
        let (Self::Checked { pending: names, .. } | Self::Done { applied: names, .. }) = self;
        i32::try_from(names.len()) == Ok(SCHEMA_VERSION)
    }

    /// Who is admitted, if the operator must see that: after an install, an upgrade, a restore
    /// without grants or a change of logins, and while the whole server is admitted.
    pub async fn access_to_report(
        &self,
        client: &Client,
        schema: &Schema,
        has_changed_logins: bool,
    ) -> Result<Option<Admission>, Error> {
        let Self::Done { finished, repaired, .. } = self else { return Ok(None) };
        let is_restored = repaired.iter().any(|sql| sql.starts_with("GRANT USAGE"));
        let has_changed = *finished || self.is_install() || is_restored || has_changed_logins;
        let admission = Admission::read(client, schema).await?;
        Ok((has_changed || !admission.shared().is_empty()).then_some(admission))
    }

    /// Whether nothing is pending or broken. A subscriber that waits for its publisher has done all
    /// it can, and fails only a check.
    pub fn is_ready(&self) -> bool {
        match self {
            Self::Checked { pending, missing, unrepaired } => {
                pending.is_empty() && missing.is_empty() && unrepaired.is_empty()
            }
            Self::Done { unrepaired, .. } => unrepaired.is_empty(),
        }
    }
}

impl fmt::Display for Migrated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = Vec::new();
        let mut list = |label: &str, names: &[String]| {
            lines.extend(names.iter().map(|name| format!("{label} {name}")));
        };

        match self {
            Self::Checked { pending, missing, unrepaired } => {
                list("pending", pending);
                list("missing", missing);
                list("cannot repair:", unrepaired);
            }
            Self::Done { applied, repaired, unfinished, unrepaired, extra_grantees, .. } => {
                if self.is_install() {
                    list("installed the outbox, schema version", &[SCHEMA_VERSION.to_string()]);
                } else {
                    list("applied", applied);
                }
                list("repaired", repaired);
                list("cannot repair:", unrepaired);
                list("not finished:", unfinished);
                if !unfinished.is_empty() {
                    lines.push(format!("Then run `{}` again.", Command::new("migrate")));
                }
                lines.extend(extra_grants_note(extra_grantees));
            }
        }

        let text = lines.join("\n");
        f.write_str(if text.is_empty() { "up to date" } else { &text })
    }
}

fn extra_grants_note(grantees: &[String]) -> Option<String> {
    let doctor = Command::new("doctor").option("as", "admin");
    (!grantees.is_empty()).then(|| {
        format!(
            "note: default privileges gave further rights on the outbox to {}. `{doctor}` lists \
             them, with the SQL that revokes them.",
            grantees.join(", ")
        )
    })
}

fn statements(repairs: &Repairs) -> Vec<String> {
    repairs.all().map(|repair| repair.statement.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_or_unrepaired_schema_is_not_reported_as_up_to_date() {
        let done = |unfinished, unrepaired| {
            let applied = vec![];
            let repaired = vec![];
            let (finished, extra_grantees) = (false, vec![]);
            Migrated::Done { applied, repaired, finished, unfinished, unrepaired, extra_grantees }
        };
        assert_eq!(done(vec![], vec![]).to_string(), "up to date");
        let left = || vec!["a reason".to_owned()];
        for migrated in [done(left(), vec![]), done(vec![], left())] {
            let text = migrated.to_string();
            assert!(text.contains("a reason") && !text.contains("up to date"), "{text}");
        }
        assert!(!done(vec![], left()).is_ready());
    }
}
