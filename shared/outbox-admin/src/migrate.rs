//! `migrate`, for the command line and the admin function. It needs the schema's owner, so it takes a connection, not a store.

use std::fmt;

use outbox_store::{
    Client, Error, Repairs, Schema, UpToDate, bring_up_to_date, lacking_in, pending_migrations,
};
use serde::{Deserialize, Serialize};

/// Asks to bring the schema up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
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
        /// Statements that would repair a copied database.
        missing: Vec<String>,
    },
    /// All migrations are applied.
    #[non_exhaustive]
    Done {
        /// Migrations that this call applied.
        applied: Vec<String>,
        /// Statements that repaired a copied database.
        repaired: Vec<String>,
        /// Whether this call took the last step of an upgrade.
        finished: bool,
        /// Why that step has to wait.
        unfinished: Vec<String>,
    },
}

impl Migrate {
    /// Runs it on a direct connection of the schema's owner.
    ///
    /// # Errors
    /// As [`bring_up_to_date`].
    pub async fn execute(self, client: &mut Client, schema: &Schema) -> Result<Migrated, Error> {
        if self.check {
            let pending = pending_migrations(client, schema).await?;
            let pending: Vec<_> = pending.into_iter().map(str::to_owned).collect();
            let missing = if pending.is_empty() {
                statements(&lacking_in(client, schema).await?)
            } else {
                Vec::new()
            };
            return Ok(Migrated::Checked { pending, missing });
        }
        let UpToDate { applied, repaired, finished, unfinished, .. } =
            bring_up_to_date(client, schema).await?;
        Ok(Migrated::Done { applied, repaired: statements(&repaired), finished, unfinished })
    }
}

impl Migrated {
    /// Whether this release's programs can use the schema.
    pub fn is_ready(&self) -> bool {
        match self {
            Self::Checked { pending, missing } => pending.is_empty() && missing.is_empty(),
            Self::Done { .. } => true,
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
            Self::Checked { pending, missing } => {
                list("pending", pending);
                list("missing", missing);
            }
            Self::Done { applied, repaired, finished, unfinished } => {
                list("applied", applied);
                list("repaired", repaired);
                if *finished {
                    lines.push("finished the upgrade: new payloads are stored apart".to_owned());
                }
                if !unfinished.is_empty() {
                    lines.push(format!(
                        "\nOld and new programs both work now. One step is left, which saves disk space. It has to wait:\n  - {}\n\
                         Run `outbox migrate` again afterwards.",
                        unfinished.join("\n  - ")
                    ));
                }
            }
        }
        let text = lines.join("\n");
        f.write_str(if text.is_empty() { "up to date" } else { text.trim_start() })
    }
}

fn statements(repairs: &Repairs) -> Vec<String> {
    repairs.all().map(|repair| repair.statement.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_with_a_step_left_is_not_called_up_to_date() {
        let text = |unfinished| {
            Migrated::Done { applied: vec![], repaired: vec![], finished: false, unfinished }
                .to_string()
        };
        assert_eq!(text(vec![]), "up to date");
        let waiting = text(vec!["an old relay ran".to_owned()]);
        assert!(waiting.starts_with("Old and new") && !waiting.contains("up to date"), "{waiting}");
    }
}
