//! Advice for a login that lacks a right.

use crate::command::Command;

/// The command that repairs a schema and its grants, and who may run it.
pub fn migrate_as_owner() -> String {
    format!("{} as the schema's owner", Command::new("migrate"))
}

/// Says how a login gets the rights of that role.
pub fn how_to_get_role(role: &str) -> String {
    let or_less = match role {
        "outbox_admin" => {
            ". For a login that may only read, see docs/operating/console.md#a-database-login"
        }
        _ => "",
    };
    format!(
        "this login needs the role {role}. Have the owner run GRANT {role} TO your_login. If it \
         already has the role, a restore may have dropped the grants: run {}{or_less}",
        migrate_as_owner()
    )
}
