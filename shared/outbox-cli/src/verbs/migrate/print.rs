//! `outbox migrate --print-sql`: the SQL for a team's own migration tool.

use std::iter;

use outbox_ops::Failure;
use outbox_runtime::{Program, Settings};
use outbox_store::{SCHEMA_VERSION, Schema, install_sql, migrations, roles_sql, upgrade_sql};

use super::files::{MigrationFolder, MigrationScript};
use crate::args::MigrateArgs;
use crate::exit::Exit;
use crate::output::Output;

pub(super) fn run(args: &MigrateArgs, output: Output) -> Result<Exit, Failure> {
    if args.roles {
        let script = [MigrationScript { name: "roles".to_owned(), sql: roles_sql().to_owned() }];
        output.show_verbatim(&script, roles_sql())?;
        return Ok(Exit::Ok);
    }

    let schema = schema()?;
    let folder = args
        .into
        .as_deref()
        .map(|path| MigrationFolder::read(path, args.layout, &schema))
        .transpose()?;
    // The folder's files count even if --from names an older version, so that a repeated command
    // writes nothing twice.
    let from = args.from.max(folder.as_ref().and_then(MigrationFolder::outbox_version));
    if let Some(from) = from.filter(|&from| from > SCHEMA_VERSION) {
        return Err(Failure::usage(format!(
            "cannot upgrade from schema version {from}: this program knows versions up to {SCHEMA_VERSION}"
        )));
    }

    let scripts = scripts(&schema, from);
    if let Some(folder) = folder {
        let paths = folder.write(&scripts)?;
        output.show_list(&paths, &paths, || {
            let lines: Vec<_> = paths.iter().map(|path| format!("wrote {path}")).collect();
            if lines.is_empty() { "up to date".to_owned() } else { lines.join("\n") }
        })?;
    } else {
        let upgrade = |from| upgrade_sql(&schema, from, SCHEMA_VERSION);
        output.show_verbatim(&scripts, &from.map_or_else(|| install_sql(&schema), upgrade))?;
    }
    Ok(Exit::Ok)
}

/// The install, or one script for each migration after that version.
fn scripts(schema: &Schema, from: Option<i32>) -> Vec<MigrationScript> {
    let Some(from) = from else {
        return vec![MigrationScript {
            name: format!("V{SCHEMA_VERSION}__install"),
            sql: install_sql(schema),
        }];
    };
    let pending = (1..).zip(migrations(schema)).filter(|(number, _)| *number > from);
    let scripts = pending.map(|(number, migration)| MigrationScript {
        name: migration.name.to_owned(),
        sql: upgrade_sql(schema, number - 1, number),
    });
    scripts.collect()
}

/// Only the schema's name matters here, so a database need not be given.
fn schema() -> Result<Schema, Failure> {
    let any_database = ("DATABASE_URL".into(), "postgres://nobody@localhost/nothing".into());
    let variables =
        iter::once(any_database).chain(std::env::vars_os().filter(|(name, _)| name != "PGPORT"));
    let settings = Settings::from_vars(Program::CommandLine, variables)?;
    Schema::new(settings.schema).map_err(|error| Failure::usage(error.to_string()))
}
