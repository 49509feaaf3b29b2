//! Keeps what the parts have measured, as figures in summary.json and as tables on a page.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use clap::ValueEnum;
use serde_json::{Map, Value};

use crate::figures::Results;
use crate::part::Part;

type Measured = BTreeMap<Part, Results>;

fn file(folder: &Path, part: Part) -> PathBuf {
    folder.join(part.name()).with_extension("json")
}

pub(crate) fn save(folder: &Path, part: Part, results: &Results) -> anyhow::Result<()> {
    std::fs::write(file(folder, part), serde_json::to_vec_pretty(results)?)?;
    summarize(folder)
}

/// Removes a part's earlier results, so that they can't stand in for a run that fails.
pub(crate) fn forget(folder: &Path, part: Part) -> anyhow::Result<()> {
    match std::fs::remove_file(file(folder, part)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
        _ => summarize(folder),
    }
}

fn load(folder: &Path) -> anyhow::Result<Measured> {
    let mut measured = Measured::new();
    for &part in Part::value_variants() {
        if let Ok(text) = std::fs::read(file(folder, part)) {
            measured.insert(part, serde_json::from_slice(&text)?);
        }
    }
    Ok(measured)
}

/// Writes summary.json from all results in the folder. It names each commit at which one of them
/// was measured.
fn summarize(folder: &Path) -> anyhow::Result<()> {
    let measured = load(folder)?;
    let commits: BTreeSet<&str> = measured.values().map(|results| &*results.commit).collect();
    let mut summary = Map::new();
    summary.insert("commit".to_owned(), Vec::from_iter(commits).join(", ").into());
    summary.insert("quick".to_owned(), measured.values().any(|results| results.quick).into());
    for (name, value) in measured.values().flat_map(|results| &results.summary) {
        summary.insert(name.clone(), (*value).into());
    }
    let text = serde_json::to_string_pretty(&Value::Object(summary))?;
    Ok(std::fs::write(folder.join("summary.json"), text + "\n")?)
}

/// Rewrites a part's section of the page.
pub(crate) fn write_page(page: &Path, part: Part, results: &Results) -> anyhow::Result<()> {
    let Some(command) = section(part, results.quick) else { return Ok(()) };
    let plot = write_plot(page, part, results)?;
    let text = markdown(results, plot.as_deref()) + &origin(part, results);
    Ok(std::fs::write(page, replace_section(&std::fs::read_to_string(page)?, &command, &text)?)?)
}

/// Says which run measured a table. benches/overview.py reads the comments, and names each run
/// once.
fn origin(part: Part, results: &Results) -> String {
    let Results { run_id, commit, machine, quick, .. } = results;
    let short = if *quick { ", with `QUICK=1`" } else { "" };
    let origin = format!("commit {commit}, on {machine}{short}");
    if part == Part::Hour {
        format!("`make bench-hour` measured it at {origin}.\n")
    } else {
        format!("<!-- Run {run_id}: {origin} -->\n")
    }
}

/// The command that writes the part's section, if it has one. A quick run of `hour` is too short to
/// publish.
fn section(part: Part, is_quick: bool) -> Option<String> {
    match part {
        Part::Console | Part::Baseline => None,
        Part::Hour => (!is_quick).then(|| "make bench-hour".to_owned()),
        _ => Some(format!("make bench ONLY={}", part.name())),
    }
}

fn replace_section(page: &str, command: &str, text: &str) -> anyhow::Result<String> {
    let begin = format!("<!-- Written by {command}. -->");
    let end = format!("<!-- End of what {command} writes. -->");
    let (before, rest) = page.split_once(&begin).with_context(|| format!("no line {begin}"))?;
    let (_, after) = rest.split_once(&end).with_context(|| format!("no line {end}"))?;
    Ok(format!("{before}{begin}\n\n{text}\n{end}{after}"))
}

/// Returns the picture's path from the page, if the part has one.
fn write_plot(page: &Path, part: Part, results: &Results) -> anyhow::Result<Option<String>> {
    let Some(svg) = &results.plot else { return Ok(None) };
    let stem = page.file_stem().unwrap_or_default().display();
    let name = format!("../pictures/{stem}-{}.svg", part.name());
    std::fs::write(page.with_file_name(&name), svg)?;
    Ok(Some(name))
}

fn markdown(results: &Results, plot: Option<&str>) -> String {
    let mut table = format!("|{}|\n|---", results.head.join("|"));
    table += &"|---:".repeat(results.head.len().saturating_sub(1));
    table.push('|');
    for row in &results.rows {
        _ = write!(table, "\n|{}|", row.join("|"));
    }
    let mut blocks = vec![format!("## {}", results.title), results.about.clone(), table];
    blocks.extend(plot.map(|name| format!("![Latency and table size over time]({name})")));
    blocks.extend(results.notes.iter().cloned());
    blocks.extend(results.quick.then(|| "This was a short run, with `QUICK=1`.".to_owned()));
    blocks.retain(|block| !block.is_empty());
    blocks.join("\n\n") + "\n\n"
}

/// The last commit that changed more than documents. A `+` says that such a change was not
/// committed yet.
pub(crate) fn commit() -> String {
    let git = |args: &[&str]| {
        let output =
            Command::new("git").args(args).args(["--", ":!docs", ":!*.md"]).output().ok()?;
        Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let commit = git(&["log", "-1", "--format=%h"]).unwrap_or_default();
    let changed = git(&["status", "--porcelain", "--untracked-files=no"]);
    let mark = if changed.is_none_or(|changed| changed.is_empty()) { "" } else { "+" };
    format!("{commit}{mark}")
}

pub(crate) fn machine() -> String {
    let cpus = std::thread::available_parallelism().map_or(0, usize::from);
    let info = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = info.lines().find_map(|line| line.strip_prefix("model name"));
    let model =
        model.and_then(|rest| rest.split_once(':')).map_or("unknown", |(_, name)| name.trim());
    format!("{cpus} CPUs ({model})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_rewrites_only_its_own_section_of_the_page() -> anyhow::Result<()> {
        let commands: Vec<_> =
            Part::value_variants().iter().filter_map(|&part| section(part, false)).collect();
        let mut page = include_str!("../../docs/concepts/performance.md").to_owned();
        for command in commands.iter().chain(&commands) {
            page = replace_section(&page, command, "NEW TABLE")?;
        }
        assert_eq!(page.matches("NEW TABLE").count(), commands.len());
        Ok(())
    }

    #[test]
    fn the_live_benchmark_can_also_be_selected_as_day() {
        assert_eq!(Part::from_str("day", false), Ok(Part::Live));
    }

    #[test]
    fn a_quick_run_of_the_hour_long_benchmark_is_not_published() {
        assert_eq!(section(Part::Hour, true), None);
    }
}
