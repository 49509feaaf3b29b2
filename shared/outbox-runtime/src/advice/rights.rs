//! Advice for a login that lacks a right.

use crate::advice::command::Command;

/// The command that repairs a schema and its grants, and who may run it.
pub fn migrate_as_owner() -> String {
    format!("{} as the schema's owner", Command::new("migrate"))
}

/// A schema's or a login's name, in quotes if SQL needs them.
pub fn name_in_sql(name: &str) -> String {
    let is_letter = |it: char| it.is_ascii_lowercase() || it == '_';
    if name.starts_with(is_letter) && name.chars().all(|it| is_letter(it) || it.is_ascii_digit()) {
        name.to_owned()
    } else {
        format!("\"{}\"", name.replace('"', "\"\""))
    }
}

/// The two statements that let a login work in an outbox. `schema` and `login` are names in SQL.
pub fn both_grants(role: &str, schema: &str, login: &str) -> String {
    format!("GRANT {role} TO {login}; GRANT USAGE ON SCHEMA {schema} TO {login}")
}

/// Says how a login gets the rights of that role, in the outbox of that schema.
pub fn how_to_get_role(role: &str, schema: &str) -> String {
    let or_less = match role {
        "outbox_admin" => {
            ". For a login that may only read, see docs/operating/console.md#a-database-login"
        }
        _ => "",
    };
    format!(
        "this login needs the role {role}, and the outbox must admit it. Use such a login, \
         or have the owner run `{}`. If this one has both, a restore may have dropped the role's \
         grants: run {}{or_less}",
        both_grants(role, &name_in_sql(schema), "your_login"),
        migrate_as_owner()
    )
}
