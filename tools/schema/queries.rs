//! Lists the crates' statements for the tests. Each file's header gives the types of its
//! parameters, and the server names its columns.
//!
//! `make schema` runs it in the checkout's root. Its argument names a database on the server of
//! `DATABASE_URL`, which has a new install.

// The store can't be a dependency, because it doesn't compile while its list is stale.
#[path = "../../shared/outbox-store/src/statement/marks.rs"]
#[expect(dead_code, reason = "only the store reads a section's argument")]
#[expect(unreachable_pub, reason = "it is public in the store")]
mod marks;

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::Context;
use tokio_postgres::{Client, Column, Config, NoTls};

const STORE: &str = "shared/outbox-store/src";
const OPS: &str = "shared/outbox-ops/src";

const STORE_HEAD: &str = "// Written by `make schema` from the store's .sql files.\n[\n";
const OPS_HEAD: &str = "//! Written by `make schema` from the .sql files of outbox-ops.

use outbox_store::queries::Query;
use tokio_postgres::types::Type;

pub(super) const ALL: &[Query] = &[
";

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let mut config: Config = env::var("DATABASE_URL")?.parse()?;
    config.dbname(env::args().nth(1).context("usage: queries DATABASE")?);
    let (client, connection) = config.connect(NoTls).await?;
    tokio::spawn(connection);

    let mut store = entries(&client, STORE, "..").await?;
    for name in ["enqueue", "lock_groups", "receive"] {
        let file = PathBuf::from(format!("shared/outbox-producer/src/sql/{name}.sql"));
        let constant = format!("outbox_producer::sql::{}", name.to_uppercase());
        store += &entry(&client, &file, &constant).await?;
    }
    fs::write("shared/outbox-store/src/queries/all.rs", format!("{STORE_HEAD}{store}]\n"))?;

    let ops = entries(&client, OPS, &format!("../../../../{OPS}")).await?;
    Ok(fs::write("tests/it/database/statement/ops.rs", format!("{OPS_HEAD}{ops}];\n"))?)
}

/// `from_list` is the path from the written file to the folder.
async fn entries(client: &Client, folder: &str, from_list: &str) -> anyhow::Result<String> {
    let mut files = statement_files(Path::new(folder))?;
    files.sort_by(|a, b| a.as_os_str().cmp(b.as_os_str()));
    let mut entries = String::new();
    for file in files {
        let text =
            format!("include_str!(\"{from_list}/{}\")", file.strip_prefix(folder)?.display());
        entries += &entry(client, &file, &text).await?;
    }
    Ok(entries)
}

fn statement_files(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for found in fs::read_dir(folder)? {
        let path = found?.path();
        if path.is_dir() {
            files.extend(statement_files(&path)?);
        } else if path.extension().is_some_and(|it| it == "sql")
            && read(&path).starts_with("-- outbox.")
        {
            files.push(path);
        }
    }
    Ok(files)
}

/// `text` is a Rust expression for the file's text.
async fn entry(client: &Client, file: &Path, text: &str) -> anyhow::Result<String> {
    let name = file.file_stem().unwrap_or_default().display();
    let params = params(file).join(", ");
    let prepared = client.prepare(&statement(file)).await.context(file.display().to_string())?;
    let columns: Vec<_> = prepared.columns().iter().map(Column::name).collect();
    Ok(format!(
        "    Query {{
        name: \"{name}\",
        sql: {text},
        params: &[{params}],
        columns: &{columns:?},
    }},
"
    ))
}

/// The statement as the store runs it. `NAME_unordered.sql` is a variant of `NAME.sql`.
fn statement(file: &Path) -> String {
    if let Some(name) = file.to_string_lossy().strip_suffix("_unordered.sql") {
        return marks::with_variant(&read(Path::new(&format!("{name}.sql"))), &read(file));
    }
    marks::with_included(&read(file), |source| read(&file.with_file_name(source)))
}

/// A header says `$1 uuid` and `$2 text[]`, or `$1 to $3 as in FILE`, or `as in FILE, except its
/// last`.
fn params(file: &Path) -> Vec<String> {
    let text = read(file);
    let header = text.lines().take_while(|line| line.starts_with("--"));
    let mut numbered = Vec::new();
    for line in header.filter(|line| line.starts_with("--   $")) {
        let rest = line.strip_suffix(", except its last");
        if let Some((_, other)) = rest.unwrap_or(line).split_once(" as in ")
            && file.with_file_name(other).is_file()
        {
            let mut params = params(&file.with_file_name(other));
            params.truncate(params.len() - usize::from(rest.is_some()));
            return params;
        }
        let words: Vec<_> = line.split_whitespace().collect();
        numbered.extend(words.windows(2).filter_map(|pair| param(pair[0], pair[1])));
    }
    numbered.sort();
    numbered.into_iter().map(|(_, param)| param).collect()
}

/// Reads `$2` and `text[],` as the number 2 and `Type::TEXT_ARRAY`.
fn param(number: &str, sql_type: &str) -> Option<(u32, String)> {
    let sql_type = sql_type.trim_end_matches([',', ':', ';']);
    let element = sql_type.trim_end_matches("[]");
    let name = match element {
        "bigint" => "INT8".to_owned(),
        "integer" => "INT4".to_owned(),
        "boolean" => "BOOL".to_owned(),
        "bytea" | "jsonb" | "oid" | "text" | "uuid" => element.to_uppercase(),
        _ => return None,
    };
    let array = if element == sql_type { "" } else { "_ARRAY" };
    Some((number.strip_prefix('$')?.parse().ok()?, format!("Type::{name}{array}")))
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}
