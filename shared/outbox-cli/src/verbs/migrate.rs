//! `outbox migrate`

mod files;
mod print;

use std::time::Duration;

use indicatif::ProgressBar;
use outbox_ops::{Failure, MigrateReport, Migrated, Request};
use outbox_runtime::{Program, connect_directly};
use outbox_store::stop_with_client;
use serde::Serialize;

use crate::args::Migrate;
use crate::backend::Backend;
use crate::context::Context;
use crate::exit::Exit;
use crate::output::Output;

/// The JSON that this verb prints. Only the admin function sets up logins.
#[derive(Serialize)]
struct Printed<'a> {
    #[serde(flatten)]
    schema: &'a Migrated,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    logins: &'a [String],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    problems: &'a [String],
}

pub(crate) async fn run(
    args: &Migrate,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    if args.print_sql {
        return print::run(args, output);
    }
    let mut command = outbox_ops::Migrate::default();
    command.check = args.check;
    let report: MigrateReport = match via {
        Some(_) => Backend::open(via).await?.send(Request::Migrate(command)).await?,
        None => migrate(command).await?,
    };
    let MigrateReport { schema, logins, problems, .. } = &report;
    output.show(&Printed { schema, logins, problems }, || {
        let label = if args.check { "missing" } else { "ran" };
        let mut lines = vec![schema.to_string()];
        lines.extend(logins.iter().map(|sql| format!("logins: {label} {sql}")));
        lines.extend(problems.iter().map(|problem| format!("logins: {problem}")));
        lines.join("\n")
    })?;
    Ok(if report.ready { Exit::Ok } else { Exit::Problem })
}

async fn migrate(command: outbox_ops::Migrate) -> Result<MigrateReport, Failure> {
    let context = Context { role: None, ..Context::quiet(Program::CommandLine)? };
    let mut client = connect_directly(&context.settings.database).await?;
    stop_with_client(&client).await;
    // It shows on a terminal only.
    let spinner = ProgressBar::new_spinner().with_message("migrating; it is safe to interrupt");
    if !command.check {
        spinner.enable_steady_tick(Duration::from_millis(200));
    }
    let migrated = command.execute(&mut client, &context.schema).await;
    spinner.finish_and_clear();
    let schema = migrated.map_err(|error| context.failure(error))?;
    Ok(MigrateReport { ready: schema.is_ready(), schema, logins: Vec::new(), problems: Vec::new() })
}
