//! `outbox migrate`

use std::iter;

use outbox_lambda::{Program, Settings, connect_directly};
use outbox_store::{Schema, migrations};
use serde_json::json;

use crate::args::Migrate;
use crate::context::Context;
use crate::exit::{Exit, Failure};
use crate::output::Output;

pub(crate) async fn run(args: &Migrate, output: Output) -> Result<Exit, Failure> {
    if args.print_sql {
        return print_sql(output);
    }
    let context = Context { role: None, ..Context::quiet(Program::CommandLine)? };
    let mut client = connect_directly(&context.settings.database).await?;
    let mut command = outbox_admin::Migrate::default();
    command.check = args.check;
    let migrated = command.execute(&mut client, &context.schema).await;
    let migrated = migrated.map_err(|error| context.failure(error))?;
    output.show(&migrated, || migrated.to_string())?;
    Ok(if migrated.is_ready() { Exit::Ok } else { Exit::Problem })
}

/// For those who let nothing but `psql` change their database.
fn print_sql(output: Output) -> Result<Exit, Failure> {
    // Only the schema's name matters here, so a database need not be given.
    let any_database = ("DATABASE_URL".into(), "postgres://nobody@localhost/nothing".into());
    let variables = iter::once(any_database).chain(std::env::vars_os());
    let settings = Settings::from_vars(Program::CommandLine, variables)?;
    let schema = Schema::new(settings.schema).map_err(|error| Failure::usage(error.to_string()))?;

    let mut migrations = migrations(&schema);
    // The files before V9 set no timeout, and their checksums must not change.
    for migration in &mut migrations[..8] {
        migration.sql =
            format!("SET lock_timeout = '3s';\n{}\nRESET lock_timeout;\n", migration.sql);
    }
    let as_json = migrations.iter().map(|m| json!({ "name": m.name, "sql": m.sql }));
    let as_json: Vec<_> = as_json.collect();
    output.show_list(&as_json, &as_json, || {
        let texts = migrations.iter().map(|m| format!("-- {}\n{}\n", m.name, m.sql));
        texts.collect::<Vec<_>>().join("\n")
    })?;
    Ok(Exit::Ok)
}
