//! What our programs tell an operator: a [`Failure`], and the [`Command`] to run next.

mod command;
mod failure;
mod rights;
pub mod scope;
mod shell;

pub use command::Command;
pub use failure::{Failure, FailureKind};
pub use rights::{both_grants, how_to_get_role, migrate_as_owner, name_in_sql};
pub use shell::for_a_shell;
