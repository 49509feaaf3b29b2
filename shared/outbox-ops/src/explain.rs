//! Turns errors into a [`Failure`] that says what to do. That needs the settings, so that it can name the database.

use outbox_runtime::{Database, SettingsError, describe};
use outbox_store::Interrupted;

use crate::failure::{Failure, VerbError};

impl VerbError {
    /// Says what went wrong and what to do. `role` has the rights for the request; `None` if only the schema's owner has.
    pub fn explain(&self, database: &Database, role: Option<&str>) -> Failure {
        match self {
            Self::Unreadable(problem) => Failure { is_unreadable: true, ..Failure::usage(problem) },
            Self::Usage(problem) => Failure::usage(problem),
            Self::Store(error) => Failure::of_store(database, error).with_grant_hint(error, role),
            Self::TooMuch(error) => Failure::new(error.code(), self.to_string()),
            Self::Interrupted { action, interrupted } => {
                let Interrupted { operation, n_messages, source } = interrupted;
                let failure = Failure::of_store(database, source).with_grant_hint(source, role);
                failure.with_partial_result(*action, *operation, *n_messages)
            }
        }
    }
}

impl Failure {
    /// A failed statement, or a failed connection to that database.
    pub fn of_store(database: &Database, error: &outbox_store::Error) -> Self {
        let cause = describe(database, error);
        Self { is_transient: cause.is_transient(), ..Self::new(cause.code(), cause.to_string()) }
    }
}

impl From<SettingsError> for Failure {
    fn from(error: SettingsError) -> Self {
        outbox_runtime::Error::from(error).into()
    }
}

impl From<outbox_runtime::Error> for Failure {
    fn from(error: outbox_runtime::Error) -> Self {
        Self { is_transient: error.is_transient(), ..Self::new(error.code(), error.to_string()) }
    }
}

#[cfg(test)]
mod tests {
    use outbox_runtime::Error;

    use super::*;
    use crate::failure::FailureKind;

    #[test]
    fn a_database_that_is_down_or_refuses_us_is_unreachable_and_a_bad_setting_is_wrong_usage() {
        let text = String::new;
        let no_secret =
            Error::Credentials { database: text(), problem: text(), is_transient: false };
        for (error, kind) in [
            (Error::Unreachable { database: text(), problem: text() }, FailureKind::Unreachable),
            (Error::Busy { database: text(), problem: text() }, FailureKind::Unreachable),
            (Error::SignIn { database: text(), problem: text() }, FailureKind::Unreachable),
            (Error::Tls { database: text(), problem: text() }, FailureKind::Unreachable),
            (no_secret, FailureKind::Unreachable),
            (Error::Pooled { database: text() }, FailureKind::Usage),
            (Error::CaFile { path: "ca.pem".into(), problem: text() }, FailureKind::Usage),
        ] {
            assert_eq!(Failure::from(error.clone()).kind(), kind, "{error:?}");
        }
    }
}
