//! `outbox migrate`

use std::iter;

use outbox_lambda::{Program, Settings, connect_directly};
use outbox_store::{Repairs, Schema, UpToDate, lacking_in, migrations, pending_migrations};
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
    if args.check {
        let pending = pending_migrations(&client, &context.schema).await;
        let pending = pending.map_err(|error| context.failure(error))?;
        let missing = if pending.is_empty() {
            lacking_in(&client, &context.schema).await.map_err(|error| context.failure(error))?
        } else {
            Repairs::default()
        };
        let missing: Vec<_> = missing.all().map(|repair| repair.statement.as_str()).collect();
        let is_complete = pending.is_empty() && missing.is_empty();
        let answer = json!({ "pending": pending, "missing": missing });
        output.show(&answer, || text(&[("pending", &pending), ("missing", &missing)]))?;
        return Ok(if is_complete { Exit::Ok } else { Exit::Problem });
    }
    let done = outbox_store::bring_up_to_date(&mut client, &context.schema).await;
    let UpToDate { applied, repaired, finished, unfinished, .. } =
        done.map_err(|error| context.failure(error))?;
    let applied: Vec<_> = applied.iter().map(String::as_str).collect();
    let repaired: Vec<_> = repaired.all().map(|repair| repair.statement.as_str()).collect();
    let answer = json!({
        "applied": applied, "repaired": repaired, "finished": finished, "unfinished": unfinished
    });
    output.show(&answer, || {
        let last_step = Vec::from_iter(finished.then_some("the upgrade: new payloads are stored apart"));
        let done = text(&[("applied", &applied), ("repaired", &repaired), ("finished", &last_step)]);
        if unfinished.is_empty() {
            return done;
        }
        format!(
            "{done}\n\nOld and new programs both work now. One step is left, which saves disk space. It has to wait:\n  - {}\n\
             Run `outbox migrate` again afterwards.",
            unfinished.join("\n  - ")
        )
    })?;
    Ok(Exit::Ok)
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

/// A line for each migration and each statement.
fn text(done: &[(&str, &[&str])]) -> String {
    let lines = done
        .iter()
        .flat_map(|(what, names)| names.iter().map(move |name| format!("{what} {name}")));
    let lines: Vec<_> = lines.collect();
    if lines.is_empty() { "up to date".to_owned() } else { lines.join("\n") }
}
