//! Keeps what the parts have measured, as figures in summary.json and as tables on a page.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use clap::ValueEnum;
use serde_json::{Map, Value};

use crate::figures::Results;
use crate::part::Part;
use crate::table::Table;

type Measured = BTreeMap<Part, Results>;

fn file(folder: &Path, part: Part, extension: &str) -> PathBuf {
    folder.join(part.name()).with_extension(extension)
}

/// Writes the part's figures, table and plot into the folder.
pub(crate) fn save(folder: &Path, part: Part, results: &Results) -> anyhow::Result<()> {
    std::fs::write(file(folder, part, "json"), serde_json::to_vec_pretty(results)?)?;

    let table = &results.table;
    if !table.rows.is_empty() {
        let (page, picture) = (file(folder, part, "md"), format!("{}.svg", part.name()));
        write_plot(&page, &picture, table)?;
        std::fs::write(page, markdown(table, results, &picture))?;
    }
    summarize(folder)
}

/// Removes a part's earlier results, so that they can't stand in for a run that fails.
pub(crate) fn forget(folder: &Path, part: Part) -> anyhow::Result<()> {
    for extension in ["json", "md", "svg"] {
        if let Err(error) = std::fs::remove_file(file(folder, part, extension))
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error.into());
        }
    }
    summarize(folder)
}

fn load(folder: &Path) -> anyhow::Result<Measured> {
    let mut measured = Measured::new();
    for &part in Part::value_variants() {
        if let Ok(text) = std::fs::read(file(folder, part, "json")) {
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

/// Rewrites a part's section of the manual's page.
pub(crate) fn write_page(page: &Path, part: Part, results: &Results) -> anyhow::Result<()> {
    let stem = page.file_stem().unwrap_or_default().display();
    let picture = format!("../pictures/{stem}-{}.svg", part.name());
    write_section(page, part, &results.table, results, &picture)
}

/// Rewrites a part's section of the peers' page, if the part measures them.
pub(crate) fn write_peers_page(page: &Path, part: Part, results: &Results) -> anyhow::Result<()> {
    let Some(comparison) = &results.comparison else { return Ok(()) };
    write_section(page, part, comparison, results, &format!("{}.svg", part.name()))
}

fn write_section(
    page: &Path,
    part: Part,
    table: &Table,
    results: &Results,
    picture: &str,
) -> anyhow::Result<()> {
    write_plot(page, picture, table)?;
    let text = with_checksum(&markdown(table, results, picture));
    Ok(std::fs::write(page, replace_section(&std::fs::read_to_string(page)?, part, &text)?)?)
}

/// CI can't repeat a measurement to compare it. So benches/origin.py refuses a section that no
/// longer matches its checksum.
fn with_checksum(text: &str) -> String {
    let mut crc = flate2::Crc::new();
    crc.update(text.as_bytes());
    format!("{text}<!-- Checksum {:08x} -->\n", crc.sum())
}

fn replace_section(page: &str, part: Part, text: &str) -> anyhow::Result<String> {
    let command = format!("make bench ONLY={}", part.name());
    let begin = format!("<!-- Written by {command}. -->");
    let end = format!("<!-- End of what {command} writes. -->");
    let (before, rest) = page.split_once(&begin).with_context(|| format!("no line {begin}"))?;
    let (_, after) = rest.split_once(&end).with_context(|| format!("no line {end}"))?;
    Ok(format!("{before}{begin}\n\n{text}\n{end}{after}"))
}

/// `picture` is a path from the page.
fn write_plot(page: &Path, picture: &str, table: &Table) -> std::io::Result<()> {
    let Some(svg) = &table.plot else { return Ok(()) };
    std::fs::write(page.with_file_name(picture), svg)
}

/// It ends with a comment, from which benches/origin.py names the page's commit and machine.
fn markdown(table: &Table, results: &Results, picture: &str) -> String {
    let mut blocks = table.blocks(picture);
    blocks.extend(results.quick.then(|| "This was a short run, with `QUICK=1`.".to_owned()));
    blocks.push(format!("<!-- Commit {}, on {} -->", results.commit, results.machine));
    blocks.join("\n\n") + "\n"
}

/// The last commit that changed more than documents and the benchmark's own output, so that the
/// parts can run one at a time. A `+` says that such a change was not committed yet.
pub(crate) fn commit() -> String {
    let code =
        ["--", ":!docs", ":!*.md", ":!benches/peers/*.svg", ":!infra/outbox_deploy/prices.json"];
    let git = |args: &[&str]| {
        let output = Command::new("git").args(args).args(code).output().ok()?;
        Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let commit = git(&["log", "-1", "--format=%h"]).unwrap_or_default();
    let changed = git(&["status", "--porcelain", "--untracked-files=no"]);
    let mark = if changed.is_none_or(|changed| changed.is_empty()) { "" } else { "+" };
    format!("{commit}{mark}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_has_a_section_for_each_published_part_and_no_other() -> anyhow::Result<()> {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/performance.md");
        let mut page = std::fs::read_to_string(path)?;
        for &part in Part::PUBLISHED.iter().chain(Part::PUBLISHED) {
            page = replace_section(&page, part, "NEW TABLE")?;
        }
        assert_eq!(page.matches("NEW TABLE").count(), Part::PUBLISHED.len());
        assert_eq!(page.matches("Written by make bench").count(), Part::PUBLISHED.len());
        Ok(())
    }

    #[test]
    fn the_peers_page_has_a_section_for_each_part_that_measures_them() -> anyhow::Result<()> {
        let page =
            std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/peers/README.md"))?;
        for part in [Part::Live, Part::CatchUp, Part::Load] {
            assert!(replace_section(&page, part, "NEW TABLE")?.contains("NEW TABLE"));
        }
        Ok(())
    }

    #[test]
    fn the_live_benchmark_can_also_be_selected_as_day() {
        assert_eq!(Part::from_str("day", false), Ok(Part::Live));
    }

    #[test]
    fn the_checksum_is_the_standard_crc_32() {
        assert_eq!(with_checksum("123456789"), "123456789<!-- Checksum cbf43926 -->\n");
    }

    #[test]
    fn an_unpublished_table_is_saved_with_its_plot_until_the_next_run() -> anyhow::Result<()> {
        let folder = std::env::temp_dir().join(format!("bench-{}", fastrand::u64(..)));
        std::fs::create_dir(&folder)?;
        let mut results = Results::new("Live", &["system"]);
        results.row(&["Relay".to_owned()]);
        results.table.plot = Some("<svg/>".to_owned());

        save(&folder, Part::Live, &results)?;
        let table = std::fs::read_to_string(folder.join("live.md"))?;
        assert!(table.contains("|Relay|") && table.contains("(live.svg)"), "{table}");
        assert!(folder.join("live.svg").exists());

        forget(&folder, Part::Live)?;
        assert_eq!(std::fs::read_dir(&folder)?.count(), 1, "only summary.json stays");
        Ok(std::fs::remove_dir_all(folder)?)
    }
}
