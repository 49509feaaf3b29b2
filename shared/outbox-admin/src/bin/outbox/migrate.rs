//! `outbox migrate`

mod files;
mod print;

use std::time::Duration;

use indicatif::ProgressBar;
use outbox_admin::Migrated;
use outbox_lambda::{Program, connect_directly};
use outbox_store::stop_with_client;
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
        return print::run(args, output);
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
    stop_with_client(&client).await;
    // It shows on a terminal only.
    let spinner = ProgressBar::new_spinner().with_message("migrating; it is safe to interrupt");
    if !args.check {
        spinner.enable_steady_tick(Duration::from_millis(200));
    }
    let migrated = command.execute(&mut client, &context.schema).await;
    spinner.finish_and_clear();
    let schema = migrated.map_err(|error| context.failure(error))?;
    Ok(Report { ready: schema.is_ready(), schema, logins: Vec::new(), problems: Vec::new() })
}
