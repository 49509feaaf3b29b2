//! `outbox migrate`

mod files;
mod for_deploy;
mod print;

use std::collections::BTreeSet;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish};
use outbox_ops::{Failure, MigrateReport, Migrated, Request, add_lock, admission};
use outbox_runtime::advice::Command;
use outbox_runtime::connect_directly;
use outbox_runtime::settings::SourceRole;
use outbox_store::{Admission, Renamed, stop_with_client};
use serde::Serialize;

use crate::all_sources::summary::{Judged, Rank, Summary, Trouble, sources_in_words};
use crate::all_sources::{AllSources, visit_with_bar};
use crate::args::MigrateArgs;
use crate::backend::Backend;
use crate::context::Context;
use crate::exit::Exit;
use crate::output::{Output, plain};

const EXTRA_GRANTS: &str =
    "note: default privileges gave further rights, which doctor lists with --source,";

/// The JSON that this verb prints. Only the admin function sets up logins.
#[derive(Serialize)]
struct Printed {
    #[serde(skip)]
    is_ready: bool,
    #[serde(flatten)]
    schema: Migrated,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    logins: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    renamed: Option<Renamed>,
    #[serde(skip_serializing_if = "Option::is_none")]
    access: Option<Admission>,
}

pub(crate) async fn run(
    args: &MigrateArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    if args.print_sql {
        return print::run(args, output);
    }
    if args.deploy.for_deploy {
        return Box::pin(for_deploy::run(&args.deploy, output)).await;
    }
    let mut command = outbox_ops::Migrate::default();
    command.check = args.check;
    let printed = match Box::pin(migrate_one(command, via)).await {
        Err(failure) if failure.needs_source() => {
            return Box::pin(migrate_all(command, via, output)).await;
        }
        report => Printed::from(report?),
    };
    output.show(&printed, || printed.lines().join("\n"))?;
    Ok(if printed.is_ready { Exit::Ok } else { Exit::Problem })
}

async fn migrate_one(
    command: outbox_ops::Migrate,
    via: Option<&str>,
) -> Result<MigrateReport, Failure> {
    if via.is_some() {
        return Backend::open(via).await?.send(Request::Migrate(command)).await;
    }
    let context = Context::open(SourceRole::Owner).await?;
    // It shows on a terminal only.
    let spinner = ProgressBar::new_spinner()
        .with_message("migrating; it is safe to interrupt")
        .with_finish(ProgressFinish::AndClear);
    if !command.check {
        spinner.enable_steady_tick(Duration::from_millis(200));
    }
    migrate(command, context).await
}

/// Schemas of one database take turns, because the migration's lock belongs to the database.
async fn migrate_all(
    command: outbox_ops::Migrate,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let sources = AllSources::open(via, SourceRole::Owner).await?;
    let of = async |name: &str| {
        let report = match &sources {
            AllSources::Direct(direct) => migrate(command, direct.context(name)?).await,
            AllSources::Function(function) => {
                function.on_source(Some(name)).send(Request::Migrate(command)).await
            }
        };
        report.map(Printed::from)
    };
    let all = Summary::of(visit_with_bar(&sources.list(true).await?, of).await);
    let n_changed = all.results().filter(|it| it.has_changed()).count();
    let mut totals: Vec<_> = all.results().filter_map(Printed::new_name).collect();
    totals.extend(all.line_where(EXTRA_GRANTS, Printed::has_extra_grants));
    totals.extend(access_lines(&all));
    totals.push(format!("migrated {}", sources_in_words(n_changed)));
    all.show(output, (!command.check).then(|| totals.join("\n")))
}

/// One line for the sources that admit the same logins.
fn access_lines(all: &Summary<Printed>) -> Vec<String> {
    let lists: BTreeSet<_> = all.results().filter_map(Printed::admitted).collect();
    let line = |list: &[String]| {
        let who = match list {
            [] => "only the owners are admitted (others need USAGE on the schema)".to_owned(),
            list => format!("the owners and {} are admitted", plain(&list.join(", "))),
        };
        all.line_where(&format!("access: {who}"), |it| it.admitted() == Some(list))
    };
    lists.into_iter().filter_map(line).collect()
}

async fn migrate(command: outbox_ops::Migrate, context: Context) -> Result<MigrateReport, Failure> {
    let context = Context { role: None, ..context };
    let mut client = connect_directly(&context.settings.database).await?;
    stop_with_client(&client).await;
    let migrated = command.execute(&mut client, &context.schema).await;
    let schema = match migrated.map_err(|error| context.failure(error)) {
        Err(failure) if command.check => return Err(add_lock(&context.store()?, failure).await),
        migrated => migrated?,
    };
    let access = schema.access_to_report(&client, &context.schema, false).await;
    let access = access.map_err(|error| context.failure(error))?;
    drop(client);
    let mut renamed = None;
    if schema.is_ready() && context.listed.is_some() {
        let adopted = context.store()?.adopt_after_migration(command.check).await;
        renamed = adopted.map_err(|error| context.failure(error))?;
    }
    Ok(MigrateReport {
        ready: schema.is_ready(),
        schema,
        logins: Vec::new(),
        problems: Vec::new(),
        renamed,
        access,
    })
}

impl From<MigrateReport> for Printed {
    fn from(
        MigrateReport { ready, schema, logins, problems, renamed, access }: MigrateReport,
    ) -> Self {
        Self { is_ready: ready, schema, logins, problems, renamed, access }
    }
}

impl Printed {
    fn lines(&self) -> Vec<String> {
        let label = if matches!(self.schema, Migrated::Checked { .. }) { "missing" } else { "ran" };
        let mut lines = self.schema.to_string().lines().map(plain).collect::<Vec<_>>();
        lines.extend(self.logins.iter().map(|sql| format!("logins: {label} {sql}")));
        lines.extend(self.problems.iter().map(|problem| format!("logins: {problem}")));
        lines.extend(self.new_name());
        let access = self.access.as_ref().map(admission::in_words);
        lines.extend(access.map(|text| format!("access: {}", plain(&text))));
        lines
    }

    fn admitted(&self) -> Option<&[String]> {
        Some(&self.access.as_ref()?.admitted)
    }

    /// A mistake in the list of sources looks the same, so the operator must see every such change.
    fn new_name(&self) -> Option<String> {
        let Renamed { from, to, is_clone } = self.renamed.as_ref()?;
        let outbox = match from {
            Some(from) => format!("the outbox of {}", plain(from)),
            None => "an outbox without a source".to_owned(),
        };
        Some(if *is_clone {
            format!(
                "cloned: a copy of {outbox} now belongs to {to}, and is paused if it has unsent \
                 messages"
            )
        } else {
            format!("renamed: {outbox} now belongs to {to}")
        })
    }

    fn has_extra_grants(&self) -> bool {
        matches!(&self.schema, Migrated::Done { extra_grantees, .. } if !extra_grantees.is_empty())
    }

    fn has_changed(&self) -> bool {
        matches!(&self.schema, Migrated::Done { applied, repaired, .. }
            if applied.len() + repaired.len() + self.logins.len() > 0)
    }
}

impl Judged for Printed {
    fn troubles(&self, source: &str) -> Vec<Trouble> {
        let texts = match &self.schema {
            Migrated::Checked { pending, .. } if !pending.is_empty() => {
                let migrate = Command::new("migrate");
                vec![format!("migrations are pending, from {} on: run {migrate}", pending[0])]
            }
            Migrated::Checked { missing, unrepaired, .. } => {
                let first = missing.iter().chain(&self.logins).take(1);
                let first = first.map(|sql| format!("repairs are pending, such as {sql}"));
                first.chain(unrepaired.iter().cloned()).collect()
            }
            Migrated::Done { unfinished, unrepaired, .. } => [&unrepaired[..], unfinished].concat(),
            _ => Vec::new(),
        };
        let texts = texts.into_iter().chain(self.problems.iter().cloned());
        texts.map(|text| Trouble::new(Rank::Problem, source, &text)).collect()
    }
}
