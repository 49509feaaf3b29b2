//! `outbox migrate`

use std::iter;

use outbox_admin::Migrated;
use outbox_lambda::{Program, Settings, connect_directly};
use outbox_store::{Schema, migrations};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::args::Migrate;
use crate::backend::{Effect, Function};
use crate::context::Context;
use crate::exit::{Exit, Failure};
use crate::output::Output;

/// The result. Only the admin function sets up logins.
#[derive(Serialize, Deserialize)]
struct Report {
    #[serde(skip_serializing)]
    ready: bool,
    #[serde(flatten)]
    schema: Migrated,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    logins: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<String>,
}

pub(crate) async fn run(
    args: &Migrate,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    if args.print_sql {
        return print_sql(output);
    }
    let report: Report = match via {
        Some(name) => {
            let request = json!({ "command": "migrate", "check": args.check });
            let effect = if args.check { Effect::Reads } else { Effect::Migrates };
            Function::open(name).await?.request(request, effect).await?
        }
        None => migrate(args).await?,
    };
    output.show(&report, || {
        let label = if args.check { "missing" } else { "ran" };
        let mut lines = vec![report.schema.to_string()];
        lines.extend(report.logins.iter().map(|sql| format!("logins: {label} {sql}")));
        lines.extend(report.problems.iter().map(|problem| format!("logins: {problem}")));
        lines.join("\n")
    })?;
    Ok(if report.ready { Exit::Ok } else { Exit::Problem })
}

async fn migrate(args: &Migrate) -> Result<Report, Failure> {
    let context = Context { role: None, ..Context::quiet(Program::CommandLine)? };
    let mut client = connect_directly(&context.settings.database).await?;
    let mut command = outbox_admin::Migrate::default();
    command.check = args.check;
    let migrated = command.execute(&mut client, &context.schema).await;
    let schema = migrated.map_err(|error| context.failure(error))?;
    Ok(Report { ready: schema.is_ready(), schema, logins: Vec::new(), problems: Vec::new() })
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
