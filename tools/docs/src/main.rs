//! `make docs`: writes the reference pages and `.env.example` from the code and the template.
//!
//! Each module makes one page. It holds the page's fixed text and reads the rest from the table that the programs use.

#![expect(clippy::print_stdout, reason = "it names the files that it writes")]

mod codes;
mod commands;
mod markdown;
mod metrics;
mod parameters;
mod replies;
mod settings;

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use clap::Parser;

/// Write the reference pages and .env.example
#[derive(Parser)]
struct Args {
    /// Write nothing, and fail if a file is stale
    #[arg(long)]
    check: bool,
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let template = fs::read_to_string(root.join("infra/template.yaml"))?;
    let files = [
        (".env.example", settings::env_example()),
        ("docs/settings.md", settings::page()),
        ("docs/codes.md", codes::page()?),
        ("docs/metrics.md", metrics::page()),
        ("docs/parameters.md", parameters::page(&template).context("infra/template.yaml")?),
        ("docs/commands.md", commands::page()),
        ("shared/outbox-cli/ui/replies.d.ts", replies::declarations()),
    ];
    for (name, text) in files {
        let path = root.join(name);
        if fs::read_to_string(&path).is_ok_and(|old| old == text) {
            continue;
        }
        ensure!(!args.check, "{name} is stale: run make docs");
        fs::write(path, text).with_context(|| format!("cannot write {name}"))?;
        println!("wrote {name}");
    }
    Ok(())
}
