//! Cheaper statements for a short visit to a small outbox.
//!
//! A visit has a new session. When a session first meets a function's name, Postgres loads the functions of that name from every schema,
//! and then compiles the one that is called. Among a thousand outboxes, the bookmark's functions cost far more than the visit's work.
//!
//! An outbox is *small* if it has no bookmark, and its indexes of unfinished messages take 512 kB at most. Reading them from their start
//! is then quick, even during a long transaction. The result is right at any size, so it is safe if the outbox grows during a visit.

use std::borrow::Cow;

use tokio_postgres::types::Type;

use crate::error::Error;
use crate::schema::name::SCHEMA_VERSION;
use crate::store::Store;

const HURRY: &str = include_str!("hurry.sql");

impl Store {
    /// Checks the version, and returns whether any message is unfinished. The server gives up soon, because other outboxes may be
    /// waiting for the connection. If the outbox is small, this store ignores the bookmark until its next glance.
    ///
    /// # Errors
    /// See [`Store::check_version`].
    #[doc(hidden)]
    pub async fn glance(&mut self) -> Result<bool, Error> {
        let version = [(&SCHEMA_VERSION as _, Type::INT4)];
        let mut rows =
            match self.guarded([(HURRY, &[]), (include_str!("glance.sql"), &version)]).await {
                Ok([_, rows]) => rows,
                // The schema may be missing or of another version, which the version check explains better.
                Err(error) if error.has_rolled_back() && !error.is_transient() => Vec::new(),
                Err(error) => return Err(error),
            };
        self.is_small = !rows.is_empty();
        if !self.is_small {
            self.check_version().await?;
            [_, rows] = self.guarded([(HURRY, &[]), (include_str!("unfinished.sql"), &[])]).await?;
        }
        Ok(rows[0].get("any_unfinished"))
    }

    /// A statement's file as this store sends it.
    pub(crate) fn statement(&self, file: &str) -> String {
        let replaced = self.is_small.then(|| without_bounds(file)).flatten();
        self.schema.statement(&replaced.map_or(Cow::Borrowed(file), Cow::Owned))
    }
}

/// Replaces a call like `outbox.bounds($1::text[], 2000)` with `no_bounds.sql`. `None` if there is no such call.
fn without_bounds(file: &str) -> Option<String> {
    let (before, call) = file.split_once("FROM outbox.bounds($")?;
    let (arguments, after) = call.split_once(')')?;
    let names = format!("${}", arguments.split(',').next()?);
    let no_bounds = include_str!("no_bounds.sql").replace("{names}", &names);
    Some(format!("{before}FROM\n{no_bounds}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_statement_of_a_turn_still_calls_bounds() {
        for name in ["claim", "claim_groups", "groups", "expire", "next_wake"] {
            let query = crate::queries::ALL.iter().find(|query| query.name == name).expect(name);
            assert!(!without_bounds(query.sql).expect(name).contains("outbox.bounds("), "{name}");
        }
    }
}
