//! What the parts have measured, as numbers for a program and as a page for people.

use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use serde_json::{Map, Value};

use crate::figures::Results;
use crate::plot;

/// Between these lines a page's tables are written.
const BEGIN: &str = "<!-- Written by make bench. -->";
const END: &str = "<!-- End of what make bench writes. -->";

/// Writes summary.json from all results that are there. Of parts that were measured at several commits it names each.
pub(crate) fn summarize(to: &Path, results: &[Results]) -> anyhow::Result<()> {
    let mut summary = Map::new();
    let mut commits: Vec<&str> = results.iter().map(|results| &*results.commit).collect();
    commits.sort_unstable();
    commits.dedup();
    summary.insert("commit".to_owned(), commits.join(", ").into());
    summary.insert("quick".to_owned(), results.iter().any(|results| results.quick).into());
    for (name, value) in results.iter().flat_map(|results| &results.summary) {
        summary.insert(name.clone(), (*value).into());
    }
    let text = serde_json::to_string_pretty(&Value::Object(summary))?;
    std::fs::write(to.join("summary.json"), text + "\n")?;
    Ok(())
}

/// Writes the tables into the page, and the plot beside it.
pub(crate) fn write_page(page: &Path, results: &[Results]) -> anyhow::Result<()> {
    let text = std::fs::read_to_string(page)?;
    let (before, rest) = text.split_once(BEGIN).with_context(|| format!("no line {BEGIN:?}"))?;
    let (_, after) = rest.split_once(END).with_context(|| format!("no line {END:?}"))?;
    let plotted = page.with_extension("svg");
    let name = plotted.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let tables = tables(results, &name);
    std::fs::write(page, format!("{before}{BEGIN}\n\n{tables}{END}{after}"))?;
    let bars: Vec<_> = results.iter().flat_map(|results| results.bars.clone()).collect();
    std::fs::write(plotted, plot::svg(&bars))?;
    Ok(())
}

fn tables(results: &[Results], plot: &str) -> String {
    let mut text = format!("On {}.\n\n![Messages a second]({plot})\n\n", machine());
    for results in results {
        let command = if results.quick { "make bench QUICK=1" } else { "make bench" };
        _ = writeln!(text, "### {}\n", results.title);
        _ = writeln!(text, "`{command}`, commit {}.\n", results.commit);
        _ = writeln!(text, "|{}|", results.head.join("|"));
        _ = writeln!(text, "|---{}|", "|---:".repeat(results.head.len().saturating_sub(1)));
        for row in &results.rows {
            _ = writeln!(text, "|{}|", row.join("|"));
        }
        text.push('\n');
        for note in &results.notes {
            _ = writeln!(text, "{note}\n");
        }
    }
    text
}

/// The commit that was measured; a mark tells that the tree was not quite it.
pub(crate) fn commit() -> String {
    let git = |args: &[&str]| {
        let output = Command::new("git").args(args).output().ok()?;
        Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let commit = git(&["rev-parse", "--short", "HEAD"]).unwrap_or_default();
    // The page itself is written here.
    let changed = git(&["status", "--porcelain", "--untracked-files=no", "--", ":!docs"]);
    let mark = if changed.is_none_or(|changed| changed.is_empty()) { "" } else { "+" };
    format!("{commit}{mark}")
}

fn machine() -> String {
    let cpus = std::thread::available_parallelism().map_or(0, usize::from);
    let info = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = info.lines().find_map(|line| line.strip_prefix("model name"));
    let model =
        model.and_then(|rest| rest.split_once(':')).map_or("unknown", |(_, name)| name.trim());
    format!("{cpus} CPUs ({model})")
}
