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

/// Writes the part's figures and tables into the folder.
pub(crate) fn save(folder: &Path, part: Part, results: &Results) -> anyhow::Result<()> {
    std::fs::write(file(folder, part, "json"), serde_json::to_vec_pretty(results)?)?;
    let sections: Vec<String> = results.tables().map(|table| markdown(table, results)).collect();
    std::fs::write(file(folder, part, "md"), sections.join("\n"))?;
    summarize(folder)
}

/// Removes a part's earlier results, so that they can't stand in for a run that fails.
pub(crate) fn forget(folder: &Path, part: Part) -> anyhow::Result<()> {
    for extension in ["json", "md"] {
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
    for (part, results) in &measured {
        if let Some(reason) = &results.unpublished {
            summary.insert(format!("unpublished_{}", part.name()), reason.as_str().into());
        }
    }
    for (name, value) in measured.values().flat_map(|results| &results.summary) {
        summary.insert(name.clone(), (*value).into());
    }
    let text = serde_json::to_string_pretty(&Value::Object(summary))?;
    Ok(std::fs::write(folder.join("summary.json"), text + "\n")?)
}

/// Rewrites the part's section of each of its pages, unless its figures must not be published.
pub(crate) fn publish(checkout: &Path, part: Part, results: &Results) -> anyhow::Result<()> {
    if results.unpublished.is_some() {
        return Ok(());
    }
    for (page, table) in part.pages().iter().zip(results.tables()) {
        let (path, text) = (checkout.join(page.path()), with_checksum(&markdown(table, results)));
        std::fs::write(&path, replace_section(&std::fs::read_to_string(&path)?, part, &text)?)?;
    }
    Ok(())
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

/// It ends with a comment, from which benches/origin.py names the page's commit and machine.
fn markdown(table: &Table, results: &Results) -> String {
    let mut blocks = table.blocks();
    if results.n_dropped > 0 {
        blocks.push(format!("Whole rounds dropped for late producers: {}.", results.n_dropped));
    }
    blocks.extend(results.quick.then(|| "This was a short run, with `QUICK=1`.".to_owned()));
    blocks.push(format!("<!-- Commit {}, on {} -->", results.commit, results.machine));
    blocks.join("\n\n") + "\n"
}

/// The last commit that changed more than documents and the benchmark's own output, so that the
/// parts can run one at a time. A `+` says that such a change was not committed yet.
pub(crate) fn commit() -> String {
    let code = ["--", ":!docs", ":!*.md", ":!infra/outbox_deploy/prices.json"];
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
    use crate::part::Page;
    use crate::rounds;

    const CHECKOUT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

    fn new_folder() -> std::io::Result<PathBuf> {
        let folder = std::env::temp_dir().join(format!("bench-{}", fastrand::u64(..)));
        std::fs::create_dir(&folder)?;
        Ok(folder)
    }

    #[test]
    fn each_page_has_a_section_for_each_of_its_parts_and_no_other() -> anyhow::Result<()> {
        for page in [Page::Manual, Page::Maintainers, Page::Peers] {
            let mut text = std::fs::read_to_string(Path::new(CHECKOUT).join(page.path()))?;
            let parts = Part::value_variants().iter().filter(|part| part.pages().contains(&page));
            let parts: Vec<Part> = parts.copied().collect();
            for &part in parts.iter().chain(&parts) {
                text = replace_section(&text, part, "NEW TABLE")?;
            }
            assert_eq!(text.matches("NEW TABLE").count(), parts.len());
            assert_eq!(text.matches("Written by make bench").count(), parts.len());
        }
        Ok(())
    }

    /// The manual's page and summary.json after `live` has had rounds with these latencies.
    async fn after_rounds(latencies: &[u32]) -> anyhow::Result<(String, Value)> {
        let (folder, mut results) = (new_folder()?, Results::new("New table", &["groups"]));
        let page = folder.join(Page::Manual.path());
        std::fs::create_dir_all(folder.join("docs/reference"))?;
        let old = std::fs::read_to_string(Path::new(CHECKOUT).join(Page::Manual.path()))?;
        std::fs::write(&page, replace_section(&old, Part::Live, "## Old table")?)?;

        results.count_dropped("live_relay", &rounds::tests::of(latencies).await?);
        save(&folder, Part::Live, &results)?;
        publish(&folder, Part::Live, &results)?;
        let summary = serde_json::from_slice(&std::fs::read(folder.join("summary.json"))?)?;
        let page = std::fs::read_to_string(page)?;
        std::fs::remove_dir_all(folder)?;
        Ok((page, summary))
    }

    #[tokio::test]
    async fn a_published_table_says_how_many_rounds_were_dropped() -> anyhow::Result<()> {
        let (page, summary) = after_rounds(&[22, 420, 33, 25]).await?;
        assert!(page.contains("## New table") && page.contains("late producers: 1."), "{page}");
        assert_eq!(summary["unpublished_live"], Value::Null);
        Ok(())
    }

    #[tokio::test]
    async fn without_a_round_the_old_table_stays_and_the_summary_says_why() -> anyhow::Result<()> {
        let (page, summary) = after_rounds(&[420; 5]).await?;
        assert!(page.contains("## Old table") && !page.contains("## New table"), "{page}");
        assert_eq!(summary["live_relay_dropped_rounds"], 5.0);
        let reason = "the producers were late in every round of live_relay";
        assert_eq!(summary["unpublished_live"], reason);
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
    fn a_table_is_saved_until_the_next_run() -> anyhow::Result<()> {
        let (folder, mut results) = (new_folder()?, Results::new("Live", &["system"]));
        results.row(&["Relay".to_owned()]);

        save(&folder, Part::Live, &results)?;
        assert!(std::fs::read_to_string(folder.join("live.md"))?.contains("|Relay|"));

        forget(&folder, Part::Live)?;
        assert_eq!(std::fs::read_dir(&folder)?.count(), 1, "only summary.json stays");
        Ok(std::fs::remove_dir_all(folder)?)
    }
}
