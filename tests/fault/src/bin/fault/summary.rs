//! The figures of a campaign: `summary.json`, and a table for people.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::pin::pin;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::TryStreamExt;
use serde_json::{Map, Value, json};

use crate::cluster::Cluster;
use crate::faults::Long;
use crate::relays::RESTED;
use crate::{RELAYS, catalogue, destination, doorbell, phase};

/// The counts that must be 0.
const VIOLATIONS: [&str; 22] = [
    "lost",
    "phantom",
    "altered",
    "misrouted",
    "sent_as_other_source",
    "marked_in_other_source",
    "reordered",
    "overfilled",
    "underfilled",
    "copies_unexplained",
    "stale_marks",
    "stuck",
    "purged_undispatched",
    "dead_without_cause",
    "wrong_cancels",
    "wrong_replays",
    "wrong_expiries",
    "wrong_erasures",
    "false_healthy",
    "false_ready",
    "left_behind",
    "changed_by_copy",
];

/// Each phase of a long campaign must have some of these.
const IN_EACH_PHASE: [&str; 4] = ["replayed", "expired", "sent_in_time", "erased"];

/// These must be 0 too. The campaign counts them itself, and a short one has no damage.
const BOOKMARK_VIOLATIONS: [&str; 6] = [
    "wrong_bookmarks",
    "failed_damage_trials",
    "lost_after_damage",
    "stuck_after_damage",
    "surplus_after_damage",
    "reordered_after_damage",
];

/// How often the bookmark was started and ended in the phase with one outbox, and in the phase with
/// sources.
pub(crate) const BOOKMARKS: [&str; 2] = ["bookmark", "bookmarks_of_sources"];
const ENOUGH_BOOKMARKS: u64 = 3;

/// A campaign of at least this length must meet the coverage checks below.
pub(crate) const ENOUGH_SECONDS: u64 = 120;
const ENOUGH_KINDS: u64 = 15;

/// Figures by their names.
pub(crate) struct Summary(pub(crate) Map<String, Value>);

impl Summary {
    /// `counted` has the phases' own counts. `of` is the folder with their histories.
    pub(crate) fn new(
        seed: u64,
        took: Duration,
        counted: Value,
        of: &Path,
    ) -> anyhow::Result<Self> {
        let mut figures: Map<String, Value> = serde_json::from_value(counted)?;
        figures.insert("seed".to_owned(), json!(seed));
        figures.insert("commit".to_owned(), json!(commit()));
        figures.insert("wall_seconds".to_owned(), json!(took.as_secs()));
        let build = if cfg!(debug_assertions) { "debug" } else { "release" };
        figures.insert("build".to_owned(), json!(build));
        Self::judged(figures, of)
    }

    /// Checks the histories of an earlier campaign again.
    pub(crate) fn again(of: &Path) -> anyhow::Result<Self> {
        Self::judged(serde_json::from_str(&std::fs::read_to_string(of.join("summary.json"))?)?, of)
    }

    /// Adds the checker's findings, summed over the phases.
    fn judged(mut figures: Map<String, Value>, of: &Path) -> anyhow::Result<Self> {
        let (mut sum, mut n_relays) = (Value::Null, Vec::new());
        for has_sources in [false, true] {
            let history = phase::history(of, has_sources);
            if history.exists() {
                let mut findings = judge(&history)?;
                findings["rounds"] = json!(1);
                findings["rounds_with_sources"] = json!(u8::from(has_sources));
                findings["messages_of_sources"] =
                    if has_sources { findings["messages"].clone() } else { json!(0) };
                for name in IN_EACH_PHASE {
                    findings["by_round"][name] = json!([findings[name]]);
                }
                n_relays.extend(findings["relays"].as_u64());
                add(&mut sum, findings);
            }
        }
        sum["relays"] = json!(n_relays.into_iter().min().context("there is no history")?);
        let kinds = sum["faults_by_kind"].as_object().into_iter().flat_map(Map::keys);
        // Don't count catalogue changes, or they could hide a missing kind of fault.
        let n_kinds = kinds.filter(|kind| !catalogue::CHANGES.contains(&kind.as_str())).count();
        sum["fault_kinds"] = json!(n_kinds);
        figures.extend(serde_json::from_value::<Map<_, _>>(sum)?);
        Ok(Self(figures))
    }

    /// The figure of that name.
    pub(crate) fn number(&self, name: &str) -> u64 {
        self.0
            .get(name)
            .and_then(Value::as_u64)
            .unwrap_or_else(|| panic!("the summary lacks {name}"))
    }

    pub(crate) fn is_clean(&self) -> bool {
        self.violations().all(|name| self.number(name) == 0)
    }

    fn violations(&self) -> impl Iterator<Item = &'static str> {
        let counted = BOOKMARK_VIOLATIONS.into_iter().filter(|&name| self.0.contains_key(name));
        VIOLATIONS.into_iter().chain(counted)
    }

    /// The bookmark must have been started and ended often enough, and some damage must have hidden
    /// a message.
    pub(crate) fn ensure_bookmarks(&self) -> anyhow::Result<()> {
        for counts in BOOKMARKS.into_iter().filter_map(|name| self.0.get(name)) {
            let n_ended = counts["ended"].as_u64();
            ensure!(n_ended >= Some(ENOUGH_BOOKMARKS), "too few bookmarks came and went: {counts}");
        }
        if let Some(damage) = self.0.get("damage") {
            ensure!(damage["hidden"].as_u64() > Some(0), "no damage hid a message");
            ensure!(damage["errors_logged"].as_u64() > Some(0), "no relay logged the damage");
        }
        Ok(())
    }

    /// A campaign in which nothing happened proves nothing, whatever the checker finds.
    pub(crate) fn ensure_enough(&self, is_long: bool) -> anyhow::Result<()> {
        ensure!(self.number("messages") > 0, "no message was committed");
        if !is_long {
            return Ok(());
        }
        let (relays, kinds) = (self.number("relays"), self.number("fault_kinds"));
        ensure!(relays == RELAYS as u64, "only {relays} of {RELAYS} relays have sent anything");
        ensure!(kinds >= ENOUGH_KINDS, "only {kinds} kinds of faults; expected {ENOUGH_KINDS}");
        for kind in ["killed_at_step", "stalled_at_step"] {
            ensure!(
                !self.0["faults_by_kind"][kind].is_null(),
                "no relay was {kind}: are steps known?"
            );
        }
        for kind in Long::ALL.map(Long::name) {
            ensure!(!self.0["faults_by_kind"][kind].is_null(), "no {kind} lasted to its end");
        }
        ensure!(!self.0["faults_by_kind"][RESTED].is_null(), "no relay without a route has rested");
        for name in ["cancelled", "cancelled_too_late"] {
            ensure!(self.number(name) > 0, "too few cancels: {name} is 0");
        }
        // `--again` may read a summary from before wakes existed.
        if let Some(wakes) = self.0.get("wakes") {
            for name in ["invocations_succeeded", "producer_lost", "relay_delayed_lost"] {
                ensure!(!wakes[name].is_null(), "too few wakes: {name} is 0");
            }
        }
        Ok(())
    }

    /// The rules for replay, expiry and erasure prove nothing in a phase that had none.
    pub(crate) fn ensure_in_each_phase(&self) -> anyhow::Result<()> {
        for name in IN_EACH_PHASE {
            let counts = self.0["by_round"][name].as_array().context("there is no phase")?;
            ensure!(!counts.contains(&json!(0)), "{name} is 0 in a phase");
        }
        Ok(())
    }

    /// The rules for health checks prove nothing unless some checks passed, and some failed while
    /// there was a real problem.
    pub(crate) fn ensure_trials(&self) -> anyhow::Result<()> {
        for name in [
            "status_passed",
            "status_failed_while_overdue",
            "readyz_passed",
            "readyz_failed_while_read_only",
        ] {
            ensure!(!self.0["probes"][name].is_null(), "too few health checks: {name} is 0");
        }
        for name in ["switchover_read_only", "switchover_writable", "staging_commands"] {
            ensure!(!self.0["trials"][name].is_null(), "too few trials: {name} is 0");
        }
        Ok(())
    }

    /// The campaign must have lost notifications, and frozen and killed a relay that was waiting
    /// for one. No message may have been harmed.
    pub(crate) fn ensure_doorbell(&self) -> anyhow::Result<()> {
        let tried = self.0.get("doorbell").context("the doorbell had no trials")?;
        ensure!(tried["failed"].is_null(), "a trial of the doorbell failed");
        for kind in doorbell::Kind::ALL.map(doorbell::Kind::name) {
            ensure!(!tried[kind].is_null(), "too few trials of the doorbell: {kind} is 0");
        }
        Ok(())
    }

    /// A phase with sources proves nothing unless they shared message ids, and were added and
    /// removed.
    pub(crate) fn ensure_sources(&self) -> anyhow::Result<()> {
        ensure!(self.number("shared_ids") > 0, "no message id was committed in several sources");
        for kind in catalogue::CHANGES {
            ensure!(!self.0["faults_by_kind"][kind].is_null(), "the history has no {kind}");
        }
        Ok(())
    }

    /// The rules for busy groups, buses and commit order prove nothing unless their cases occurred.
    pub(crate) fn ensure_busy_groups(&self) -> anyhow::Result<()> {
        for destination in destination::ALL.iter().filter(|it| it.batches_groups()) {
            let n_full = self.0["full_requests"][destination.name].as_u64();
            ensure!(n_full > Some(0), "no group of {} filled a request", destination.name);
        }
        ensure!(self.number("large_requests") > 0, "no request to a bus had over ten entries");
        ensure!(self.number("overtaking") > 0, "no message overtook a failed one");
        ensure!(self.number("contended") > 0, "no transactions of one group overlapped");
        Ok(())
    }

    pub(crate) fn write(&self, to: &Path) -> anyhow::Result<()> {
        let mut file = File::create(to.join("summary.json"))?;
        writeln!(file, "{}", serde_json::to_string_pretty(&self.0)?)?;
        Ok(())
    }

    pub(crate) fn print(&self) {
        let facts = [
            "seed",
            "wall_seconds",
            "rounds",
            "rounds_with_sources",
            "sources",
            "messages_of_sources",
            "shared_ids",
            "transactions",
            "rolled_back",
            "messages",
            "groups",
            "faults",
            "standstills",
            "overtaking",
            "contended",
            "cancelled",
            "cancelled_too_late",
            "large_requests",
        ];
        for name in facts {
            println!("{name:>22}  {}", self.number(name));
        }
        for (title, name) in [
            ("faults by kind", "faults_by_kind"),
            ("messages in each phase", "by_round"),
            ("wakes", "wakes"),
            ("trials of the doorbell", "doorbell"),
            ("the bookmark", BOOKMARKS[0]),
            ("the bookmarks of sources", BOOKMARKS[1]),
            ("damage to the bookmark of another outbox", "damage"),
            ("hidden messages by kind of damage", "hidden_by_damage"),
            ("requests with ten or more messages of one group", "full_requests"),
            ("answers of status and /readyz", "probes"),
            ("switchovers and staging copies", "trials"),
            ("copies by window", "copies_by_window"),
        ] {
            println!("{title}");
            for (kind, n) in self.0.get(name).and_then(Value::as_object).into_iter().flatten() {
                println!("{n:>10}  {kind}");
            }
        }
        println!("{:>22}  {}", "copies", self.number("copies"));
        println!("must be 0");
        for name in self.violations() {
            println!("{name:>22}  {}", self.number(name));
        }
        for (of, examples) in self.0["examples"].as_object().into_iter().flatten() {
            for example in examples.as_array().into_iter().flatten().filter_map(Value::as_str) {
                println!("examples of {of}: {example}");
            }
        }
        println!(
            "{}",
            if self.is_clean() { "every promise was kept" } else { "A PROMISE WAS BROKEN" }
        );
    }
}

/// Runs the checker on the history.
fn judge(history: &Path) -> anyhow::Result<Value> {
    let checker = std::env::current_exe()?.with_file_name("fault-check");
    let output = Command::new(&checker).arg(history).output();
    let output = output.with_context(|| format!("{} is not built", checker.display()))?;
    let text = String::from_utf8_lossy(&output.stderr);
    serde_json::from_slice(&output.stdout).with_context(|| format!("the checker fails: {text}"))
}

/// The commit under test, with `-dirty` if the tree has changes.
pub(crate) fn commit() -> String {
    let output =
        Command::new("git").args(["describe", "--always", "--dirty", "--abbrev=12"]).output();
    let commit = output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    commit.unwrap_or_default()
}

/// Adds the figures of a phase to those of the others. Lists are joined.
pub(crate) fn add(sum: &mut Value, more: Value) {
    match (sum, more) {
        (Value::Object(sum), Value::Object(more)) => {
            for (name, more) in more {
                add(sum.entry(name).or_insert(Value::Null), more);
            }
        }
        (Value::Array(sum), Value::Array(more)) => sum.extend(more),
        (Value::Number(sum), Value::Number(more)) => {
            *sum = [&*sum, &more].map(|n| n.as_u64().expect("a count")).iter().sum::<u64>().into();
        }
        (sum, more) => *sum = more,
    }
}

/// Writes the rows of these queries to one file. Each has its database.
pub(crate) async fn copy(
    cluster: &Cluster,
    queries: Vec<(&str, String)>,
    to: &Path,
) -> anyhow::Result<()> {
    let mut file = std::io::BufWriter::new(File::create(to)?);
    for (database, sql) in queries {
        let client = cluster.superuser_in(database).await?;
        let mut rows = pin!(client.copy_out(&format!("COPY ({sql}) TO STDOUT")).await?);
        while let Some(piece) = rows.try_next().await? {
            file.write_all(&piece)?;
        }
    }
    Ok(file.flush()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_includes_the_violations_of_every_phase() {
        let mut sum = Value::Null;
        add(&mut sum, json!({"lost": 1, "stuck": 0, "examples": {"lost": ["a"]}}));
        add(&mut sum, json!({"lost": 0, "stuck": 2, "examples": {"stuck": ["b", "c"]}}));
        assert_eq!(
            sum,
            json!({"lost": 1, "stuck": 2, "examples": {"lost": ["a"], "stuck": ["b", "c"]}})
        );
    }
}
