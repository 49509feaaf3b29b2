//! `outbox migrate --print-sql --into FOLDER`: numbered files among a team's own migrations.
//!
//! A name has the folder's number and then the outbox's version, so that the next release knows
//! where to continue.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use outbox_ops::Failure;
use outbox_store::Schema;
use serde::Serialize;

use crate::args::Layout;

const FOR_SCHEMA: &str = "_for_schema_";

/// SQL that a tool runs as one migration.
#[derive(Serialize)]
pub(super) struct MigrationScript {
    /// As a file of `sql/migrations` is named: `V18__install`.
    pub(super) name: String,
    pub(super) sql: String,
}

/// A folder of migrations, which need not exist yet.
pub(super) struct MigrationFolder {
    path: PathBuf,
    layout: Layout,
    /// Ends the names of files for a schema that is not called `outbox`, so that one folder can
    /// serve several.
    suffix: String,
    /// The names of the files and folders in it, at any depth, because Flyway searches subfolders
    /// too.
    names: Vec<String>,
}

impl MigrationFolder {
    pub(super) fn read(path: &Path, layout: Layout, schema: &Schema) -> Result<Self, Failure> {
        let mut names = Vec::new();
        match list(path, &mut names) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(Failure::usage(format!("cannot read {}: {error}", path.display())));
            }
            _ => {}
        }
        let is_prismas = |name: &String| name == "migration.sql" || name == "migration_lock.toml";
        if layout == Layout::Flyway && names.iter().any(is_prismas) {
            let path = path.display();
            return Err(Failure::usage(format!(
                "{path} has Prisma's migrations: add --layout prisma"
            )));
        }
        let name = schema.name().replace(|c: char| !c.is_alphanumeric(), "_");
        let suffix = if *schema == Schema::default() {
            String::new()
        } else {
            format!("{FOR_SCHEMA}{name}")
        };
        Ok(Self { path: path.to_owned(), layout, suffix, names })
    }

    /// The schema version to which the folder's files bring the outbox.
    pub(super) fn outbox_version(&self) -> Option<i32> {
        let version = |name: &String| {
            let stem = match self.layout {
                Layout::Flyway => name.strip_suffix(".sql")?,
                Layout::Prisma => Some(name.as_str()).filter(|name| !name.starts_with('V'))?,
            };
            let (version, description) = stem.split_once("_outbox_v")?.1.split_once('_')?;
            let suffix = description.find(FOR_SCHEMA).map_or("", |at| &description[at..]);
            version.parse().ok().filter(|_| suffix == self.suffix)
        };
        self.names.iter().filter_map(version).max()
    }

    /// Writes one file for each script, and returns their paths.
    pub(super) fn write(&self, scripts: &[MigrationScript]) -> Result<Vec<String>, Failure> {
        let NextVersion { lead, number: first, width } = self.next_version();
        let write = |(number, MigrationScript { name, sql }): (u128, &MigrationScript)| {
            let name = name.replacen('V', "outbox_v", 1).replacen("__", "_", 1) + &self.suffix;
            let path = self.path.join(match self.layout {
                Layout::Flyway => format!("V{lead}{number:0width$}__{name}.sql"),
                Layout::Prisma => format!("{number}_{name}/migration.sql"),
            });
            let folder = path.parent().unwrap_or(&self.path);
            let written = fs::create_dir_all(folder).and_then(|()| fs::write(&path, sql));
            let path = path.display().to_string();
            written.map_err(|error| Failure::problem(format!("cannot write {path}: {error}")))?;
            Ok(path)
        };
        (first..).zip(scripts).map(write).collect()
    }

    fn next_version(&self) -> NextVersion {
        let names = self.names.iter();
        match self.layout {
            Layout::Flyway => NextVersion::after(names.filter_map(|it| it.strip_prefix('V'))),
            Layout::Prisma => {
                let numbers = names.filter_map(|it| it.split(|c: char| !c.is_ascii_digit()).next());
                let next = NextVersion::after(numbers);
                NextVersion { number: next.number.max(timestamp()), ..next }
            }
        }
    }
}

/// A version that sorts after all others. In `1.4.03`, the lead is `1.4.` and the width is 2.
struct NextVersion {
    lead: String,
    number: u128,
    width: usize,
}

impl NextVersion {
    /// It gets as many parts as the folder's versions usually have. Raising the first part of a date
    /// would put the team's later migrations out of order.
    fn after<'a>(names: impl Iterator<Item = &'a str>) -> Self {
        let parts = |name: &'a str| name.split(|c: char| !c.is_ascii_digit());
        let mut versions: Vec<(Vec<u128>, &str)> = names
            .map(|name| (parts(name).map_while(|it| it.parse().ok()).collect(), name))
            .collect();
        versions.retain(|(numbers, _)| !numbers.is_empty());
        versions.sort_by_key(|(numbers, _)| numbers.len());
        let Some((latest, name)) = versions.iter().max() else {
            return Self { lead: String::new(), number: 1, width: 1 };
        };

        let (median, _) = &versions[(versions.len() - 1) / 2];
        let n_kept = median.len().min(latest.len()) - 1;
        Self {
            lead: name.split_inclusive(|c: char| !c.is_ascii_digit()).take(n_kept).collect(),
            number: latest[n_kept].saturating_add(1),
            width: parts(name).nth(n_kept).map_or(1, str::len),
        }
    }
}

fn list(folder: &Path, names: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        names.push(entry.file_name().to_string_lossy().into_owned());
        if entry.file_type()?.is_dir() {
            list(&entry.path(), names)?;
        }
    }
    Ok(())
}

/// Now in UTC, as Prisma writes it: 20270115093000.
fn timestamp() -> u128 {
    let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    now.chars()
        .filter_map(|c| c.to_digit(10))
        .fold(0, |number, digit| number * 10 + u128::from(digit))
}
