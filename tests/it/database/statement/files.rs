//! Finds the product's statements: the `.sql` files that start with `-- outbox.NAME`.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use outbox_store::Schema;
use outbox_store::statement::marks::{with_included, with_variant};

const SHARED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../shared");

/// Other words that follow `$1` in a header are prose.
const TYPES: [&str; 9] =
    ["bigint", "boolean", "bytea", "integer", "jsonb", "oid", "text", "timestamptz", "uuid"];

pub(crate) struct Query {
    /// The file's name without its ending.
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    /// The file's text, with the lines that it includes.
    pub(crate) sql: String,
    /// The types that its header gives the parameters, in order.
    pub(crate) params: Vec<String>,
}

impl Query {
    fn of(path: PathBuf) -> Self {
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        let sql = with_included(&read(&path), outbox_ops::shared_file);
        Self { name, sql, params: params(&path), path }
    }

    /// The statement as the product runs it. `NAME_unordered.sql` and `NAME_hold_ends.sql` are
    /// variants of `NAME.sql`.
    pub(crate) fn render(&self, schema: &Schema) -> String {
        let mut endings = ["_unordered", "_hold_ends"].into_iter();
        let Some(name) = endings.find_map(|ending| self.name.strip_suffix(ending)) else {
            return schema.statement(&self.sql);
        };
        schema.statement(&with_variant(&named(name).sql, &self.sql))
    }
}

/// The statements of the store, the operator's commands and the producer.
pub(crate) fn all() -> impl Iterator<Item = &'static Query> {
    static ALL: LazyLock<Vec<Query>> = LazyLock::new(|| {
        let crates = ["outbox-store", "outbox-ops", "outbox-producer"];
        let folders = crates.map(|name| Path::new(SHARED).join(name).join("src"));
        folders.iter().flat_map(|folder| statement_files(folder)).map(Query::of).collect()
    });
    ALL.iter()
}

pub(crate) fn named(name: &str) -> &'static Query {
    all().find(|query| query.name == name).unwrap_or_else(|| panic!("there is no {name}.sql"))
}

fn statement_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(statement_files(&path));
        } else if path.extension().is_some_and(|it| it == "sql")
            && read(&path).starts_with("-- outbox.")
        {
            files.push(path);
        }
    }
    files
}

/// A header says `$1 uuid` and `$2 text[]`, or `$1 to $3 as in FILE`, or `as in FILE, except its
/// last`.
fn params(file: &Path) -> Vec<String> {
    let text = read(file);
    let header = text.lines().take_while(|line| line.starts_with("--"));
    let mut numbered = Vec::new();
    for line in header.filter(|line| line.starts_with("--   $")) {
        let without_last = line.strip_suffix(", except its last");
        if let Some((_, other)) = without_last.unwrap_or(line).split_once(" as in ")
            && file.with_file_name(other).is_file()
        {
            let mut params = params(&file.with_file_name(other));
            params.truncate(params.len() - usize::from(without_last.is_some()));
            return params;
        }
        let words: Vec<_> = line.split_whitespace().collect();
        numbered.extend(words.array_windows().filter_map(|[first, next]| param(first, next)));
    }
    numbered.sort();
    numbered.into_iter().map(|(_, sql_type)| sql_type).collect()
}

/// Reads `$2` and `text[],` as the number 2 and the type `text[]`.
fn param(number: &str, sql_type: &str) -> Option<(u32, String)> {
    let number = number.strip_prefix('$')?.parse().ok()?;
    let sql_type = sql_type.trim_end_matches([',', ':', ';']);
    TYPES.contains(&sql_type.trim_end_matches("[]")).then(|| (number, sql_type.to_owned()))
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap()
}
