//! `docs/reference/sql.md` and `contributing/sql-internals.md`, from the catalog that `make schema`
//! saves and the lists in `sql/reference.yaml`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};
use saphyr::{LoadableYamlNode, Yaml};
use serde::Deserialize;

use crate::markdown::{self, code, table};
use crate::yaml::deserialize;

pub(crate) const SOURCE: &str = "sql/reference.yaml";
pub(crate) const CATALOG: &str = "shared/outbox-store/src/schema/catalog/expected.ndjson";

const INTRO: &str = "# SQL API reference

This page lists the tables, views and functions that you may use.
[grants.sql](../../sql/schema/grants.sql) says what each [role](../deploying/database.md#roles-and-privileges) may use, and [Schema](schema.md) what you may change.";

const INTERNALS_INTRO: &str = "# Internal SQL objects

This page lists every table, view, function and trigger that is not in the [SQL reference](../docs/reference/sql.md).";

const PUBLIC_TABLES: &str = "## Public tables and views

Later releases keep these and the public functions working, and may add columns. In psql, `\\d+ outbox.message` explains each column.

A producer may not read the views. With `GRANT SELECT ON outbox.message_status TO shop_app`, it can query every message's state. That view has groups
and correlation ids, but no payloads or headers. Expect a note of `outbox doctor` about that grant.";

const PUBLIC_FUNCTIONS: &str = "## Public functions

Arguments in brackets are optional. In `enqueue`, the group and the correlation id may also be a number or a UUID. `enqueue_strict` is another name for `enqueue`.";

const KEPT: &str = "## Kept for stored SQL

SQL that is stored in users' databases calls these functions, and no migration can replace it in time. Don't change or remove them.";

const DEFINERS: &str = "## Functions with the owner's rights

Each of these `SECURITY DEFINER` functions replaces a wider grant. All of them fix their `search_path`, and PUBLIC may call none.";

const TRIGGERS: &str = "## Triggers

They also fire with `session_replication_role = replica`. Don't disable them while you write messages.";

const INTERNAL: &str =
    "## Internal\n\nAny release may change or remove these. Don't use them in your own code.";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Lists {
    public: Vec<String>,
    kept: BTreeMap<String, String>,
    definers: BTreeMap<String, String>,
    triggers: BTreeMap<String, String>,
}

/// A line of the catalog.
#[derive(Deserialize)]
struct Object {
    kind: String,
    name: String,
    definition: String,
    #[serde(default)]
    comment: String,
}

/// The page for users, and the one for contributors.
pub(crate) fn pages(yaml: &str, catalog: &str) -> anyhow::Result<[String; 2]> {
    let documents = Yaml::load_from_str(yaml)?;
    let lists: Lists = deserialize(documents.first().context("the file is empty")?)?;
    let objects: Vec<Object> =
        catalog.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let triggers = || objects.iter().filter(|it| it.kind == "trigger");
    check_reasons("Triggers", &lists.triggers, triggers())?;
    check_reasons("Definers", &lists.definers, objects.iter().filter(|it| it.is_definer()))?;

    let kinds = ["table", "view", "sequence", "function"];
    let mut internal: Vec<_> = objects.iter().filter(|it| kinds.contains(&&*it.kind)).collect();
    take(&mut internal, lists.kept.keys())?;
    let (functions, tables): (Vec<_>, Vec<_>) =
        take(&mut internal, &lists.public)?.into_iter().partition(|it| it.kind == "function");
    let function = |it: &&Object| [code(&it.signature()), it.purpose()];
    let trigger = |it: &Object| [code(&it.name), it.event(), lists.triggers[&it.name].clone()];
    let public = [
        INTRO.to_owned(),
        PUBLIC_TABLES.to_owned(),
        described(&tables),
        PUBLIC_FUNCTIONS.to_owned(),
        table(
            ["Function", "What it does"],
            functions.iter().filter(|it| it.has_row()).map(function),
        ),
    ];
    let internals = [
        INTERNALS_INTRO.to_owned(),
        KEPT.to_owned(),
        reasons(&lists.kept),
        DEFINERS.to_owned(),
        reasons(&lists.definers),
        TRIGGERS.to_owned(),
        table(["Trigger", "Fires", "Why"], triggers().map(trigger)),
        INTERNAL.to_owned(),
        described(&internal),
    ];
    let source = format!("{SOURCE} or the comments in sql/schema");
    Ok([markdown::page(&source, &public), markdown::page(&source, &internals)])
}

/// Each of these objects needs a reason, and each reason an object.
fn check_reasons<'a>(
    section: &str,
    reasons: &BTreeMap<String, String>,
    objects: impl Iterator<Item = &'a Object>,
) -> anyhow::Result<()> {
    let names: BTreeSet<_> = objects.map(Object::short_name).collect();
    for name in &names {
        let has_reason = reasons.get(*name).is_some_and(|reason| !reason.trim().is_empty());
        ensure!(has_reason, "{name} needs a reason under {section}");
    }
    for name in reasons.keys() {
        ensure!(names.contains(name.as_str()), "{name} no longer belongs under {section}");
    }
    Ok(())
}

/// Removes the objects with these names, and returns them in that order.
fn take<'a, 'n>(
    objects: &mut Vec<&'a Object>,
    names: impl IntoIterator<Item = &'n String>,
) -> anyhow::Result<Vec<&'a Object>> {
    let mut taken = Vec::new();
    for name in names {
        let mut found: Vec<_> =
            objects.iter().copied().filter(|it| it.short_name() == name).collect();
        ensure!(!found.is_empty(), "the schema has no {name}");
        found.sort_by_key(|it| it.is_overload());
        taken.extend(found);
        objects.retain(|it| it.short_name() != name);
    }
    Ok(taken)
}

fn reasons(functions: &BTreeMap<String, String>) -> String {
    table(["Function", "Why"], functions.iter().map(|(name, why)| [code(name), why.clone()]))
}

fn described(objects: &[&Object]) -> String {
    let row = |it: &&Object| [code(it.short_name()), it.kind.clone(), it.purpose()];
    table(["Name", "Kind", "Purpose"], objects.iter().map(row))
}

impl Object {
    /// The comment in the manual's terms. Two comments call a duplicate "a copy", and changing them
    /// takes a schema version. The manual also leaves out `is_strict`, which callers never need.
    fn purpose(&self) -> String {
        self.comment
            .replace(
                "so that a copy has no second effect",
                "so that a duplicate has no second effect",
            )
            .replace("false for a copy", "false for a duplicate")
            .replace(" is_strict has no effect.", "")
    }

    /// The name without a function's arguments.
    fn short_name(&self) -> &str {
        self.name.split('(').next().unwrap_or_default()
    }

    fn is_definer(&self) -> bool {
        self.kind == "function" && self.definition.contains("SECURITY DEFINER")
    }

    /// An overload's comment starts by naming the main function.
    fn is_overload(&self) -> bool {
        self.comment.starts_with(&format!("outbox.{} for ", self.short_name()))
    }

    /// Overloads with `fallback_text` only help Postgres with a correlation id of another type, and
    /// `enqueue_strict` is only another name.
    fn has_row(&self) -> bool {
        !self.signature().contains("fallback_text") && self.short_name() != "enqueue_strict"
    }

    /// A function's arguments and result. Optional arguments are in brackets, and an overload
    /// doesn't repeat them.
    fn signature(&self) -> String {
        let arguments = between(&self.definition, "(", ")\n").split(", ");
        let shown = arguments.filter_map(|argument| match argument.split_once(" DEFAULT ") {
            Some((optional, _)) => (!self.is_overload()).then(|| format!("[{optional}]")),
            None => Some(argument.to_owned()),
        });
        let shown = shown.collect::<Vec<_>>().join(", ");
        let has_more = self.is_overload() && self.definition.contains(" DEFAULT ");
        let more = if has_more { ", ..." } else { "" };
        let result = between(&self.definition, " RETURNS ", "\n");
        let signature = format!("{}({shown}{more}) RETURNS {result}", self.short_name());
        signature
            .replace("timestamp with time zone", "timestamptz")
            .replace(", [is_strict boolean]", "")
    }

    /// When a trigger fires: `AFTER UPDATE on outbox.message`.
    fn event(&self) -> String {
        let event = between(&self.definition, &format!("{} ", self.name), " ON ");
        let event = event.split(" OF ").next().unwrap_or_default();
        format!("{event} on {}", between(&self.definition, " ON ", " "))
    }
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let rest = text.split_once(start).unwrap_or_default().1;
    rest.split(end).next().unwrap_or_default()
}
