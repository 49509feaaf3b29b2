//! Turns errors into the [`Failure`] that a program reports.

use outbox_store::Schema;

use crate::advice::{Failure, how_to_get_role};
use crate::connect::describe::{Cause, describe};
use crate::connect::error::Error;
use crate::settings::{Database, SettingsError};

const ADD_POLICY: &str =
    "the table needs a policy for this login: see docs/reference/schema.md#row-security";

impl Database {
    /// Explains a failed statement or connection. `role` has the rights for the work; `None` if
    /// only the schema's owner has.
    pub fn failure(
        &self,
        error: &outbox_store::Error,
        role: Option<&str>,
        schema: &Schema,
    ) -> Failure {
        let failure = Failure::from(describe(self, error));
        match role {
            _ if !error.is_forbidden() => failure,
            _ if error.lacks_policy() => failure.and(ADD_POLICY),
            Some(role) => failure.and(&how_to_get_role(role, schema.name())),
            None => failure.and("run this as the schema's owner, with CREATE on the database"),
        }
    }
}

impl From<Cause<'_>> for Failure {
    fn from(cause: Cause<'_>) -> Self {
        if let Cause::Connection(error) = cause {
            return error.into();
        }
        Self { is_transient: cause.is_transient(), ..Self::new(cause.code(), cause.to_string()) }
    }
}

impl From<SettingsError> for Failure {
    fn from(error: SettingsError) -> Self {
        Error::from(error).into()
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let server = match &error {
            Error::Unreachable { server, .. } => server.clone(),
            _ => None,
        };
        Self {
            is_transient: error.is_transient(),
            server,
            ..Self::new(error.code(), error.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advice::FailureKind;

    #[test]
    fn an_unreachable_database_reports_its_server() {
        let (server, database) = (Some("db:5432".to_owned()), "db:5432/shop as relay".to_owned());
        let cause =
            Cause::Connection(Error::Unreachable { server, database, problem: String::new() });
        assert_eq!(Failure::from(cause).server.as_deref(), Some("db:5432"));
    }

    #[test]
    fn connection_errors_count_as_unreachable_and_bad_settings_as_usage_errors() {
        let text = String::new;
        let no_secret =
            Error::Credentials { database: text(), problem: text(), is_transient: false };
        for (error, kind) in [
            (
                Error::Unreachable { server: None, database: text(), problem: text() },
                FailureKind::Unreachable,
            ),
            (Error::Busy { database: text(), problem: text() }, FailureKind::Unreachable),
            (
                Error::SignIn { sqlstate: None, database: text(), problem: text() },
                FailureKind::Unreachable,
            ),
            (Error::Tls { database: text(), problem: text() }, FailureKind::Unreachable),
            (no_secret, FailureKind::Unreachable),
            (Error::Pooled { database: text() }, FailureKind::Usage),
            (Error::CaFile { path: "ca.pem".into(), problem: text() }, FailureKind::Usage),
        ] {
            assert_eq!(Failure::from(error.clone()).kind(), kind, "{error:?}");
        }
    }
}
