//! What each difference means, and how to repair it.
//!
//! `outbox migrate` recreates what holds no data, if it can do so without keeping producers
//! waiting. The rest is left to a person.

use super::{CatalogObject, Cure, Difference, Malfunction, ObjectKind};
use crate::schema::name::Schema;
use crate::schema::script::{LOCK_TABLES, RESTORE_LATE_BELOW};

const RESTORE: &str =
    "Restore it from a backup, or create it as `outbox migrate --print-sql` shows it";

/// For a change that locks no table that producers use. It gives up soon, because other statements
/// queue behind its wait.
pub(crate) const WAIT_BRIEFLY: &str = "SET LOCAL lock_timeout = '3s';";

/// A missing object.
pub(super) fn missing(expected: &CatalogObject, schema: &Schema) -> Option<Difference> {
    let CatalogObject { kind, name, definition, .. } = expected;
    let table = table_of(expected, schema);
    let (is_harmful, cure) = match kind {
        ObjectKind::Schema => return None,
        ObjectKind::Table | ObjectKind::Column => (true, Cure::ByHand(RESTORE.to_owned())),
        ObjectKind::Domain => {
            let sql = format!("CREATE DOMAIN {} AS {definition}", qualified(name, schema));
            (true, migrate(sql.clone(), sql))
        }
        ObjectKind::NotNull => {
            (false, run(&format!("ALTER TABLE {table} ALTER {} SET NOT NULL", column(name))))
        }
        ObjectKind::Statistics => return Some(sampled(expected, "are on")),
        ObjectKind::Sequence => (true, create_late_below(expected, schema)),
        ObjectKind::Constraint => (
            definition.starts_with("PRIMARY KEY"),
            run(&format!("ALTER TABLE {table} ADD CONSTRAINT {name} {definition}")),
        ),
        ObjectKind::Default => (true, locked(set_default(expected, schema), schema)),
        ObjectKind::Function => (true, create_function(expected, schema)),
        ObjectKind::View => (true, create_view(expected, schema)),
        ObjectKind::Trigger => (true, create_trigger(expected, schema)),
        ObjectKind::Index => (true, create_index(expected, None, schema)),
    };
    Some(difference(expected, "is missing", is_harmful, cure))
}

/// An object with another definition.
pub(super) fn changed(
    expected: &CatalogObject,
    found: &CatalogObject,
    schema: &Schema,
) -> Option<Difference> {
    let CatalogObject { kind, name, definition, .. } = expected;
    let table = table_of(expected, schema);
    let object = qualified(name, schema);

    let (is_harmful, cure) = match kind {
        ObjectKind::NotNull | ObjectKind::Sequence => return None,
        ObjectKind::Statistics => return Some(sampled(expected, "have old samples")),
        ObjectKind::Schema => return Some(owner_shut_out(found, schema)),
        ObjectKind::Table => (true, run(&format!("ALTER TABLE {object} SET {definition}"))),
        ObjectKind::Column => (true, Cure::ByHand(format!("Change it back to {definition}"))),
        ObjectKind::Domain => (true, drop_and_migrate(&format!("DOMAIN {object} CASCADE"))),
        ObjectKind::Default => (false, run(&set_default(expected, schema))),
        ObjectKind::Constraint => (
            definition.starts_with("PRIMARY KEY"),
            run(&format!(
                "ALTER TABLE {table} DROP CONSTRAINT {name}, ADD CONSTRAINT {name} {definition}"
            )),
        ),
        ObjectKind::Function => (true, create_function(expected, schema)),
        ObjectKind::View => (false, drop_and_migrate(&format!("VIEW {object}"))),
        ObjectKind::Trigger => (true, create_trigger(expected, schema)),
        ObjectKind::Index => (true, drop_and_migrate(&format!("INDEX CONCURRENTLY {object}"))),
    };

    let what = match kind {
        ObjectKind::Table | ObjectKind::Column | ObjectKind::Default => {
            format!("is {}", found.definition)
        }
        _ => "has been changed".to_owned(),
    };
    Some(difference(expected, &what, is_harmful, cure))
}

/// An index or a trigger with the right definition that does not do its job.
pub(super) fn out_of_order(found: &CatalogObject, schema: &Schema) -> Option<Difference> {
    let enable = || locked(enable_trigger(found, schema), schema);
    Some(match found.state? {
        Malfunction::Invalid => {
            // A REINDEX that fails would leave one more invalid index each time.
            let drop = format!("DROP INDEX CONCURRENTLY {}", qualified(&found.name, schema));
            difference(found, "is invalid", true, create_index(found, Some(drop), schema))
        }
        Malfunction::Disabled => difference(found, "is disabled", true, enable()),
        // ENABLE TRIGGER ALL leaves it so, as after loading fixtures.
        Malfunction::Origin => {
            let what = "does not fire with session_replication_role = replica";
            difference(found, what, false, enable())
        }
    })
}

/// Views and some functions run with their owner's rights, and only an object's owner can upgrade
/// it.
pub(super) fn wrong_owner(found: &CatalogObject, schema: &Schema) -> Option<Difference> {
    let wrong = found.wrong_owner.as_ref()?;
    let right = found.right_owner.as_ref()?;
    let kind = word(found.kind).to_uppercase();
    let object = qualified(&found.name, schema);
    let summary = format!("ALTER {kind} {object} OWNER TO {right}");
    let cure = match found.kind {
        ObjectKind::Table => locked(summary, schema),
        _ => migrate(summary.clone(), format!("{WAIT_BRIEFLY} {summary}")),
    };
    let what = format!("belongs to {wrong}, but the message table to {right}");
    Some(Difference { subject: "owners", ..difference(found, &what, true, cure) })
}

/// A default on one of our columns that should have none. On `dispatched_at` it would keep every
/// message from being sent.
pub(super) fn extra_default(found: &CatalogObject, schema: &Schema) -> Difference {
    let table = table_of(found, schema);
    let column = column(&found.name);
    let cure = run(&format!("ALTER TABLE {table} ALTER {column} DROP DEFAULT"));
    let is_harmful = ["dispatched_at", "dead_at", "locked_until", "paused_at"].contains(&column);
    difference(found, &format!("is {}, and not NULL", found.definition), is_harmful, cure)
}

/// A team may want statistics for its own queries, so this is only a note.
fn sampled(statistics: &CatalogObject, what: &str) -> Difference {
    let advice = "pg_stats shows samples to other teams' logins, and an erasure may leave them. To remove them, see docs/reference/schema.md#planner-statistics";
    difference(statistics, what, false, Cure::ByHand(advice.to_owned()))
}

fn owner_shut_out(found: &CatalogObject, schema: &Schema) -> Difference {
    let owner = found.right_owner.as_deref().unwrap_or_default();
    let sql = format!("GRANT USAGE ON SCHEMA {} TO {owner}", schema_name(schema));
    Difference {
        subject: "owners",
        text: format!("{owner} owns the message table, but may not use its schema"),
        is_harmful: true,
        cure: migrate(sql.clone(), sql),
    }
}

fn difference(object: &CatalogObject, what: &str, is_harmful: bool, cure: Cure) -> Difference {
    let subject = match object.kind {
        ObjectKind::Function | ObjectKind::Domain => "functions",
        ObjectKind::View => "views",
        ObjectKind::Trigger => "triggers",
        ObjectKind::Index => Difference::INDEXES,
        _ => "tables",
    };
    let text = format!("{} {} {what}", word(object.kind), object.name);
    Difference { subject, text, is_harmful, cure }
}

const fn word(kind: ObjectKind) -> &'static str {
    match kind {
        ObjectKind::Schema => "schema",
        ObjectKind::Table => "table",
        ObjectKind::Domain => "domain",
        ObjectKind::Column => "column",
        ObjectKind::Default => "the default of",
        ObjectKind::NotNull => "NOT NULL on",
        ObjectKind::Statistics => "the statistics of",
        ObjectKind::Sequence => "sequence",
        ObjectKind::Constraint => "constraint",
        ObjectKind::Function => "function",
        ObjectKind::View => "view",
        ObjectKind::Trigger => "trigger",
        ObjectKind::Index => "index",
    }
}

/// The rights are repaired afterwards. Until then, a new function with its owner's rights must not
/// be open to everybody.
fn create_function(function: &CatalogObject, schema: &Schema) -> Cure {
    let object = format!("FUNCTION {}", qualified(&function.name, schema));
    let mut statements = vec![
        // It may call one that is recreated later.
        "SET LOCAL check_function_bodies = off".to_owned(),
        function.definition.clone(),
    ];
    if function.definition.contains("SECURITY DEFINER") {
        statements.push(format!("REVOKE EXECUTE ON {object} FROM PUBLIC"));
    }
    statements.extend(comment(&object, function));
    migrate(format!("CREATE OR REPLACE {object}"), statements.join(";\n"))
}

/// The triggers that were dropped with it are differences of their own.
fn create_late_below(sequence: &CatalogObject, schema: &Schema) -> Cure {
    let object = format!("SEQUENCE {}", qualified(&sequence.name, schema));
    let restore = schema.render(&[LOCK_TABLES, RESTORE_LATE_BELOW].concat());
    let comment = comment(&object, sequence).unwrap_or_default();
    migrate(format!("CREATE {object}"), restore + &comment)
}

fn create_view(view: &CatalogObject, schema: &Schema) -> Cure {
    let object = format!("VIEW {}", qualified(&view.name, schema));
    let query = view.source.as_deref().unwrap_or_default();
    let comment = comment(&object, view).unwrap_or_default();
    let sql = format!("{WAIT_BRIEFLY} CREATE {object} AS {query} {comment}");
    migrate(format!("CREATE {object}"), sql)
}

fn create_trigger(trigger: &CatalogObject, schema: &Schema) -> Cure {
    let CatalogObject { name, definition, .. } = trigger;
    let table = table_of(trigger, schema);
    let enable = enable_trigger(trigger, schema);
    let lock = schema.render(LOCK_TABLES);
    let sql = format!("{lock} DROP TRIGGER IF EXISTS {name} ON {table}; {definition}; {enable}");
    migrate(format!("CREATE TRIGGER {name} ON {table}"), sql)
}

fn create_index(index: &CatalogObject, drop: Option<String>, schema: &Schema) -> Cure {
    let source = index.source.as_deref().unwrap_or_default();
    let create = source.replacen("INDEX ", "INDEX CONCURRENTLY ", 1);
    let summary = create.split(" USING ").next().unwrap_or_default().to_owned();
    let comment = comment(&format!("INDEX {}", qualified(&index.name, schema)), index);
    Cure::Migrate { summary, parts: [drop, Some(create), comment].into_iter().flatten().collect() }
}

fn enable_trigger(trigger: &CatalogObject, schema: &Schema) -> String {
    format!("ALTER TABLE {} ENABLE ALWAYS TRIGGER {}", table_of(trigger, schema), trigger.name)
}

fn set_default(default: &CatalogObject, schema: &Schema) -> String {
    let table = table_of(default, schema);
    let column = column(&default.name);
    format!("ALTER TABLE {table} ALTER {column} SET DEFAULT {}", default.definition)
}

fn comment(on: &str, object: &CatalogObject) -> Option<String> {
    Some(format!("COMMENT ON {on} IS '{}'", object.comment.as_ref()?.replace('\'', "''")))
}

/// A statement that blocks producers, so it takes its locks as a migration does.
fn locked(statement: String, schema: &Schema) -> Cure {
    let sql = format!("{} {statement}", schema.render(LOCK_TABLES));
    migrate(statement, sql)
}

fn migrate(summary: String, sql: String) -> Cure {
    Cure::Migrate { summary, parts: vec![sql] }
}

fn run(statement: &str) -> Cure {
    Cure::ByHand(format!("Run `{statement}`, which locks the table meanwhile"))
}

fn drop_and_migrate(object: &str) -> Cure {
    Cure::ByHand(format!("Run `DROP {object}`, and then `outbox migrate`"))
}

fn table_of(object: &CatalogObject, schema: &Schema) -> String {
    qualified(object.table_name.as_deref().unwrap_or_default(), schema)
}

/// `payload` of `message.payload`.
fn column(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

fn qualified(name: &str, schema: &Schema) -> String {
    format!("{}.{name}", schema_name(schema))
}

/// People read these statements too, so the usual name goes without quotes.
fn schema_name(schema: &Schema) -> String {
    if *schema == Schema::default() { schema.name().to_owned() } else { schema.quoted() }
}
