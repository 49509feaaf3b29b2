//! `make docs`: writes the reference pages, `.env.example` and the deploy parameters.
//!
//! Each module makes one page. It holds the page's fixed text and reads the rest from the table
//! that the programs use.

#![expect(clippy::print_stdout, reason = "it names the files that it writes")]

mod codes;
mod commands;
mod destinations;
mod markdown;
mod metrics;
mod parameters;
mod replies;
mod settings;
mod sql;
mod yaml;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::Parser;

use crate::destinations::{Rules, verdicts};
use crate::parameters::{Parameters, SOURCE, cdk, reference, template, terraform};

const TEMPLATE: &str = "infra/template.yaml";

/// Write the reference pages, .env.example and the deploy parameters
#[derive(Parser)]
struct Args {
    /// Write nothing, and fail if a file is stale
    #[arg(long)]
    check: bool,
    /// The checkout to read and write
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))]
    root: PathBuf,
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let read = |name| fs::read_to_string(args.root.join(name)).context(name);
    let rules = Rules::read().context(destinations::SOURCE)?;
    let parameters = Parameters::read(&read(SOURCE)?, &rules).context(SOURCE)?;
    let template = template::updated(&read(TEMPLATE)?, &parameters).context(TEMPLATE)?;
    let [public_sql, internal_sql] =
        sql::pages(&read(sql::SOURCE)?, &read(sql::CATALOG)?).context(sql::SOURCE)?;
    let files = [
        (".env.example", settings::env_example()),
        ("docs/reference/settings.md", settings::page()),
        ("docs/reference/codes.md", codes::page()?),
        ("docs/reference/metrics.md", metrics::page()),
        ("docs/reference/parameters.md", reference::page(&parameters)),
        ("docs/reference/commands.md", commands::page()),
        ("shared/outbox-cli/ui/replies.d.ts", replies::declarations()),
        (TEMPLATE, template),
        ("infra/cdk/lib/props.ts", cdk::props(&parameters).context(SOURCE)?),
        ("infra/terraform/variables.tf", terraform::variables(&parameters).context(SOURCE)?),
        ("infra/terraform/destinations.tf", destinations::terraform::locals(&rules)),
        ("infra/cdk/lib/destination-rules.json", rules.json()?),
        ("infra/outbox_deploy/destination_rules.json", rules.json()?),
        (
            "tests/template/destination-verdicts.ndjson",
            verdicts::lines(&rules).context(verdicts::SOURCE)?,
        ),
        ("docs/reference/sql.md", public_sql),
        ("contributing/sql-internals.md", internal_sql),
    ];
    for (name, text) in files {
        let path = args.root.join(name);
        if fs::read_to_string(&path).is_ok_and(|old| old == text) {
            continue;
        }
        ensure!(!args.check, "{name} is stale: run make docs");
        fs::write(path, text).with_context(|| format!("cannot write {name}"))?;
        println!("wrote {name}");
    }
    Ok(())
}
