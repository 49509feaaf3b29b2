//! How the program ends: an exit code, and for a failure one sentence.

use std::io::{self, Write};
use std::process::ExitCode;

use outbox_ops::{Failure, FailureKind};

use crate::output::plain_lines;

/// The exit codes, which scripts rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// Done.
    Ok = 0,
    /// A problem was found: in a message, in a file, in the outbox.
    Problem = 1,
    /// The command or a setting is wrong.
    Usage = 2,
    /// The database cannot be reached.
    Unreachable = 3,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

impl From<FailureKind> for Exit {
    fn from(kind: FailureKind) -> Self {
        match kind {
            FailureKind::Usage => Self::Usage,
            FailureKind::Unreachable => Self::Unreachable,
            FailureKind::Problem => Self::Problem,
        }
    }
}

/// Prints the failure to standard error. If that is closed, there is nobody to tell.
pub(crate) fn report(failure: &Failure) {
    _ = writeln!(io::stderr(), "outbox: {}", plain_lines(&failure.message));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_codes_keep_their_documented_values() {
        let codes =
            [Exit::Ok, Exit::Problem, Exit::Usage, Exit::Unreachable].map(|exit| exit as u8);
        assert_eq!(codes, [0, 1, 2, 3]);
    }
}
