//! The SQL that installs or upgrades the outbox. `outbox migrate` runs it, and prints it for other
//! migration tools.
//!
//! Each script is a single `DO` statement. It is therefore atomic outside a transaction too, and no
//! tool has to split it.

use crate::schema::name::{SCHEMA_VERSION, Schema};

macro_rules! script {
    ($($path:literal),+) => {
        include_str!(concat!(env!("OUTBOX_SQL"), "/", $($path),+, ".sql"))
    };
}

macro_rules! migration {
    ($name:literal) => {
        ($name, script!("migrations/", $name))
    };
}

/// A new migration also raises `SCHEMA_VERSION` in `name.rs`.
pub(crate) const FILES: &[(&str, &str)] = &[
    migration!("V1__outbox"),
    migration!("V2__groups_and_breaker"),
    migration!("V3__enqueue_refuses"),
    migration!("V4__dead_letters"),
    migration!("V5__runs"),
    migration!("V6__enqueue_any_index"),
    migration!("V7__lean_marks"),
    migration!("V8__large_messages"),
    migration!("V9__misspelt_destinations"),
    migration!("V10__payloads_as_json"),
    migration!("V11__rights_of_consumers"),
    migration!("V12__payloads_apart"),
    migration!("V13__wake_ups"),
    migration!("V14__repeated_row_id"),
    migration!("V15__serializable_upsert"),
    migration!("V16__one_table"),
    migration!("V17__groups"),
    migration!("V18__producers"),
    migration!("V19__replay_and_erase"),
    migration!("V20__release_0_4"),
    migration!("V21__release_0_5"),
    migration!("V22__release_0_6"),
    migration!("V23__release_0_7"),
    migration!("V24__release_0_8"),
    migration!("V25__release_0_12"),
    migration!("V26__release_0_13"),
];

/// From this migration on, a file is one `DO` statement that takes its own locks.
const FIRST_SELF_CONTAINED: i32 = 16;

/// A logical subscriber stays at this version until its publisher has left it.
const SUBSCRIBER_WAITS_AT: i32 = 15;

/// This migration needs an index, and can't build it itself.
const NEEDS_INDEX: i32 = 12;

/// The migrations whose index is built beforehand in a large table. Each has a query that returns
/// the statements.
pub(crate) const INDEX_BUILDS: [(i32, &str); 3] = [
    (NEEDS_INDEX, script!("upgrade/index")),
    (25, script!("upgrade/index_25")),
    (26, script!("upgrade/index_26")),
];

/// This migration needs `USE_OWN_PAYLOADS` beforehand.
pub(crate) const MOVES_PAYLOADS: i32 = 16;

/// This migration locks the inbox. A script must do so before an earlier one locks the messages.
const LOCKS_INBOX: i32 = 23;

pub(crate) const CHECK_NAMES: &str = script!("upgrade/check");
pub(crate) const CHECK_VIEWS: &str = script!("upgrade/open_views");
pub(crate) const USE_OWN_PAYLOADS: &str = script!("upgrade/own_payloads");
pub(crate) const LOCK_TABLES: &str = script!("upgrade/lock");
pub(crate) const RESTORE_LATE_BELOW: &str = script!("upgrade/late_below");
pub(crate) const PREPARE_SUBSCRIBER: &str = script!("upgrade/subscriber");

/// A migration, rendered for a schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Migration {
    /// Name of its file, without the ending.
    pub name: &'static str,
    /// Its SQL.
    pub sql: String,
}

/// The files of all migrations for that schema, in order. Each needs a transaction around it.
pub fn migrations(schema: &Schema) -> Vec<Migration> {
    // Migration 11 names the schema in a RAISE, where a percent sign must be doubled.
    let raised = schema.render("without a row in outbox.audit', NEW.id");
    let render = |sql| schema.render(sql).replace(&raised, &raised.replace('%', "%%"));
    FILES.iter().map(|&(name, sql)| Migration { name, sql: render(sql) }).collect()
}

/// The script that installs a new outbox.
pub fn install_sql(schema: &Schema) -> String {
    schema.render(script!("schema"))
}

/// The script that creates the four roles, for an owner who may not. The other scripts create them
/// if they can.
pub fn roles_sql() -> &'static str {
    script!("schema/roles")
}

/// The script that upgrades an outbox from one schema version to a later one.
pub fn upgrade_sql(schema: &Schema, from: i32, to: i32) -> String {
    let to = to.min(SCHEMA_VERSION);
    let is_pending = |(number, _): &(i32, Migration)| from < *number && *number <= to;
    let pending: Vec<_> = (1..).zip(migrations(schema)).filter(is_pending).collect();
    // Such a file checks the version itself, so it needs no frame.
    if let [(FIRST_SELF_CONTAINED.., only)] = pending.as_slice() {
        return only.sql.clone();
    }

    let mut steps: Vec<_> =
        pending.iter().map(|(number, file)| step(schema, *number, file)).collect();
    if from < LOCKS_INBOX && LOCKS_INBOX <= to {
        // A login that may not lock it gets the earlier migrations' clearer errors.
        let may_lock = "has_table_privilege(to_regclass('outbox.inbox'), 'UPDATE')";
        let lock = script!("upgrade/lock_inbox");
        let step = format!("IF version < {LOCKS_INBOX} AND {may_lock} THEN\n{lock}END IF;\n");
        steps.insert(0, schema.render(&step));
    }
    if from < to && to == SCHEMA_VERSION {
        let views = CHECK_VIEWS.replace("DO $block$", "").replace("$block$;", "");
        steps.insert(0, schema.render(&[CHECK_NAMES, &views].concat()));
    }
    if from <= SUBSCRIBER_WAITS_AT && to == SCHEMA_VERSION {
        let is_waiting = format!("outbox.schema_version() = {SUBSCRIBER_WAITS_AT}");
        steps.push(schema.render(&format!("IF {is_waiting} THEN\n{PREPARE_SUBSCRIBER}END IF;\n")));
    }

    let frame = script!("upgrade/script").replace("{from}", &from.to_string());
    let frame = frame.replace("{to}", &to.to_string());
    let (start, end) = frame.split_once("{migrations}").expect("the frame has a place for them");
    [schema.render(start), steps.join("\n"), schema.render(end)].concat()
}

/// One migration within the script, with what has to run before it.
fn step(schema: &Schema, number: i32, Migration { name, sql }: &Migration) -> String {
    if number >= FIRST_SELF_CONTAINED {
        // The version is read again, because the migration before may have stopped with a warning.
        let previous = number - 1;
        let if_next = schema.render(&format!(
            "IF version < {previous} THEN\n    version := outbox.schema_version();\nEND IF;\n\
             IF version = {previous} THEN\n"
        ));
        let before = schema.render(if number == MOVES_PAYLOADS { USE_OWN_PAYLOADS } else { "" });
        return format!("-- {name}\n{if_next}{before}{}END IF;\n", block_of(sql));
    }
    let mut parts = vec![format!("-- {name}\nIF version < {number} THEN\n")];
    if sql.contains("CREATE ROLE") {
        parts.push(roles_sql().to_owned());
    }
    if number > 1 {
        parts.push(schema.render(LOCK_TABLES));
    }
    if number == NEEDS_INDEX {
        parts.push(schema.render(script!("upgrade/index_in_transaction")));
    }
    parts.push(format!("EXECUTE {};\nEND IF;\n", literal(sql, &format!("$V{number}$"))));
    parts.concat()
}

/// A self-contained migration without the `DO` around its block. After an error in a nested `DO`,
/// psql would quote all of it. The block therefore ends early with `EXIT migration`, because
/// `RETURN` would end the whole script.
fn block_of(migration: &str) -> String {
    migration.replacen("DO $migration$\n", "", 1).replacen("END\n$migration$;", "END;", 1)
}

/// The text as an SQL expression, quoted by that tag. Alembic would take `:name` for a parameter,
/// so such a colon becomes `chr(58)`.
fn literal(text: &str, tag: &str) -> String {
    let mut literal = format!("{tag}\n");
    for (at, character) in text.char_indices() {
        let starts_parameter = character == ':'
            && !text[..at].ends_with(':')
            && text[at + 1..].starts_with(|c: char| c.is_alphanumeric() || c == '_' || c == '$');
        if starts_parameter {
            literal.extend([tag, " || chr(58) || ", tag]);
        } else {
            literal.push(character);
        }
    }
    literal + tag
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_sql_literal_escapes_only_colons_that_alembic_would_take_for_parameters() {
        let quoted = literal("x := '{\"id\":42}'::json; -- a: b", "$t$");
        assert_eq!(quoted, "$t$\nx := '{\"id\"$t$ || chr(58) || $t$42}'::json; -- a: b$t$");
    }

    #[test]
    fn a_self_contained_migration_becomes_a_labelled_block_of_the_script() {
        let self_contained = (1..).zip(FILES).filter(|(number, _)| *number >= FIRST_SELF_CONTAINED);
        for (_, (name, sql)) in self_contained {
            let block = block_of(sql);
            assert!(
                block.contains("\n<<migration>>\n") && !block.contains("$migration$"),
                "{name}"
            );
        }
    }

    #[test]
    fn no_script_has_a_placeholder_of_alembic_flyway_or_psql() {
        let schema = Schema::default();
        for script in [install_sql(&schema), upgrade_sql(&schema, 0, SCHEMA_VERSION)] {
            assert_eq!(literal(&script, ""), format!("\n{script}"));
            assert!(!script.contains("${") && !script.contains("\\:") && !script.contains("\n\\"));
        }
    }
}
