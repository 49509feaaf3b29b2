//! Compares the objects in the database with those of a new install, which `make schema` saves in
//! `catalog/expected.ndjson`.
//!
//! Objects that users have added are left alone. `catalog/cure.rs` decides what to do about each
//! difference. `catalog/grants.rs` finds extra grants, and `lacking.sql` missing ones.

mod comments;
pub(super) mod cure;
pub(super) mod grants;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

use crate::error::Error;
use crate::schema::name::{SCHEMA_VERSION, Schema};
use crate::statement::{params, sql};
use crate::store::Store;

const EXPECTED: &str = include_str!("catalog/expected.ndjson");

/// The outbox's tables. Others in its schema belong to the application.
pub(crate) static TABLES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let tables = EXPECTED.lines().map(read).filter(|object| object.kind == ObjectKind::Table);
    tables.map(|table| table.name).collect()
});

/// One way in which the database differs from a new install.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The group that it belongs to, such as `triggers` or `owners`.
    pub subject: &'static str,
    /// What is different: `trigger message_inserted is missing`.
    pub text: String,
    /// Whether it can stop or lose messages.
    pub is_harmful: bool,
    /// How to repair it.
    pub cure: Cure,
}

impl Difference {
    /// The subject of a missing or invalid index.
    pub const INDEXES: &str = "indexes";
}

/// How to repair a [`Difference`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cure {
    /// `outbox migrate` runs this SQL, and reports the summary.
    Migrate {
        /// The statement without its body.
        summary: String,
        /// What is run, each part in a transaction of its own.
        parts: Vec<String>,
    },
    /// A person must follow this advice, because data or waiting producers are at stake.
    ByHand(String),
}

/// The kinds of `catalog.sql`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ObjectKind {
    Schema,
    Table,
    Domain,
    Column,
    Default,
    NotNull,
    Statistics,
    Sequence,
    Constraint,
    Function,
    View,
    Trigger,
    Index,
}

/// A row of `catalog.sql`.
#[derive(Debug, Deserialize)]
struct CatalogObject {
    kind: ObjectKind,
    name: String,
    table_name: Option<String>,
    definition: String,
    source: Option<String>,
    comment: Option<String>,
    state: Option<Malfunction>,
    wrong_owner: Option<String>,
    right_owner: Option<String>,
}

/// Why an existing object doesn't work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Malfunction {
    /// An index whose build did not finish.
    Invalid,
    /// A trigger that does not fire in normal sessions.
    Disabled,
    /// A trigger that does not fire in replica sessions.
    Origin,
}

impl Store {
    /// How the database differs from a new install. `None` for an outbox of another version, which
    /// this program can't judge.
    pub async fn differences(&self) -> Result<Option<Vec<Difference>>, Error> {
        if self.query::<i32>(sql!("../schema_version.sql")).await? != SCHEMA_VERSION {
            return Ok(None);
        }
        let rows: Vec<String> = self.query(sql!("catalog.sql", self.schema())).await?;
        let mut differences = differences(&rows, &self.schema);
        let found = self.query((grants::GRANTS, params![self.schema()])).await?;
        let extra = grants::extra_grants(found, &self.schema);
        differences.extend(extra.iter().map(|grants| grants.difference(&self.schema)));
        Ok(Some(differences))
    }
}

/// The differences that the rows of `catalog.sql` show, in the order in which to repair them.
pub(crate) fn differences(rows: &[String], schema: &Schema) -> Vec<Difference> {
    let key = |object: &CatalogObject| (object.kind, comparable(&object.name, schema));
    let found = rows.iter().map(|row| read(row));
    let mut found: BTreeMap<_, _> = found.map(|object| (key(&object), object)).collect();

    let mut differences = Vec::new();
    let mut missing_tables = Vec::new();
    for expected in EXPECTED.lines().map(|line| read(line).rendered(schema)) {
        let Some(found) = found.remove(&key(&expected)) else {
            if expected.table_name.as_ref().is_none_or(|table| !missing_tables.contains(table)) {
                differences.extend(cure::missing(&expected, schema));
            }
            missing_tables.extend((expected.kind == ObjectKind::Table).then_some(expected.name));
            continue;
        };
        if expected.is_like(&found, schema) {
            differences.extend(cure::out_of_order(&found, schema));
        } else {
            differences.extend(cure::changed(&expected, &found, schema));
        }
        differences.extend(cure::wrong_owner(&found, schema));
    }

    let ours: Vec<_> = EXPECTED.lines().map(read).map(|object| object.name).collect();
    let is_ours = |default: &&CatalogObject| {
        default.kind == ObjectKind::Default && ours.contains(&default.name)
    };
    differences.extend(found.values().filter(is_ours).map(|it| cure::extra_default(it, schema)));
    differences
}

fn read(json: &str) -> CatalogObject {
    serde_json::from_str(json).expect("catalog.sql wrote it")
}

impl CatalogObject {
    /// The expected object in that schema.
    fn rendered(self, schema: &Schema) -> Self {
        let render = |text: String| schema.render(&text);
        Self {
            name: render(self.name),
            definition: render(self.definition),
            source: self.source.map(render),
            comment: self.comment.map(render),
            ..self
        }
    }

    /// Database linters advise a fixed `search_path` for every function. That does no harm, so it
    /// counts only where we set it.
    fn is_like(&self, found: &Self, schema: &Schema) -> bool {
        const SEARCH_PATH: &str = " SET search_path TO ";
        let is_set = self.definition.contains(SEARCH_PATH);
        let lines =
            found.definition.lines().filter(|line| is_set || !line.starts_with(SEARCH_PATH));
        let found = lines.collect::<Vec<_>>().join("\n");
        comparable(&self.definition, schema) == comparable(&found, schema)
    }
}

/// The text without what depends on the session or the installing tool: quotes, the schema's name,
/// comments and line ends.
fn comparable(text: &str, schema: &Schema) -> String {
    let plain = |text: &str| text.replace('"', "").split_whitespace().collect::<Vec<_>>().join(" ");
    plain(&comments::strip(text)).replace(&plain(&format!("{}.", schema.name())), "")
}
