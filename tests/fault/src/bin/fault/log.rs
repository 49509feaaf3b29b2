//! Writing the history: one file for each kind of line, as `outbox_fault::history` describes them.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;
use sha2::{Digest, Sha256};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The end time of a fault that kills a process.
const FOREVER: i64 = i64::MAX;

/// The history of a campaign.
pub(crate) struct Log {
    pub(crate) directory: PathBuf,
    transactions: TsvFile,
    messages: TsvFile,
    cancels: TsvFile,
    replays: TsvFile,
    erasures: TsvFile,
    requests: TsvFile,
    receipts: TsvFile,
    faults: TsvFile,
    deadlines: TsvFile,
    warnings: TsvFile,
    pulse: TsvFile,
    statuses: TsvFile,
    readiness: TsvFile,
    read_only: TsvFile,
    switchovers: TsvFile,
    staging: TsvFile,
    n_faults: AtomicU64,
}

struct TsvFile(Mutex<BufWriter<File>>);

impl Log {
    /// Starts a history in that directory, and deletes the previous one.
    pub(crate) fn begin(directory: &Path) -> anyhow::Result<Self> {
        _ = fs::remove_dir_all(directory);
        fs::create_dir_all(directory)?;
        let tsv = |name: &str| -> anyhow::Result<TsvFile> {
            let file = File::create(directory.join(name).with_extension("tsv"))?;
            Ok(TsvFile(Mutex::new(BufWriter::with_capacity(1 << 18, file))))
        };
        Ok(Self {
            directory: directory.to_owned(),
            transactions: tsv("transactions")?,
            messages: tsv("messages")?,
            cancels: tsv("cancels")?,
            replays: tsv("replays")?,
            erasures: tsv("erasures")?,
            requests: tsv("requests")?,
            receipts: tsv("receipts")?,
            faults: tsv("faults")?,
            deadlines: tsv("deadlines")?,
            warnings: tsv("warnings")?,
            pulse: tsv("pulse")?,
            statuses: tsv("statuses")?,
            readiness: tsv("readiness")?,
            read_only: tsv("read_only")?,
            switchovers: tsv("switchovers")?,
            staging: tsv("staging")?,
            n_faults: AtomicU64::new(0),
        })
    }

    pub(crate) fn transaction(&self, number: u64, ended: &str, ended_at: i64) {
        self.transactions.line(&[&number, &ended, &ended_at]);
    }

    pub(crate) fn message(&self, fields: &[&dyn Display]) {
        self.messages.line(fields);
    }

    pub(crate) fn cancel(&self, fields: &[&dyn Display]) {
        self.cancels.line(fields);
    }

    pub(crate) fn replay(&self, fields: &[&dyn Display]) {
        self.replays.line(fields);
    }

    pub(crate) fn erasure(&self, fields: &[&dyn Display]) {
        self.erasures.line(fields);
    }

    pub(crate) fn request(&self, fields: &[&dyn Display]) {
        self.requests.line(fields);
    }

    pub(crate) fn receipt(&self, fields: &[&dyn Display]) {
        self.receipts.line(fields);
    }

    pub(crate) fn status(&self, fields: &[&dyn Display]) {
        self.statuses.line(fields);
    }

    pub(crate) fn readiness(&self, fields: &[&dyn Display]) {
        self.readiness.line(fields);
    }

    pub(crate) fn read_only(&self, fields: &[&dyn Display]) {
        self.read_only.line(fields);
    }

    pub(crate) fn switchover(&self, fields: &[&dyn Display]) {
        self.switchovers.line(fields);
    }

    pub(crate) fn staging(&self, fields: &[&dyn Display]) {
        self.staging.line(fields);
    }

    pub(crate) fn fault(&self, kind: &str, victim: &str, from: i64, until: i64) {
        self.n_faults.fetch_add(1, Ordering::Relaxed);
        self.faults.line(&[&kind, &victim, &from, &until]);
    }

    /// Records a relay's death. The fault never ends, because the relay will never mark what it has
    /// sent.
    pub(crate) fn fatal_fault(&self, kind: &str, victim: &str, from: i64) {
        self.fault(kind, victim, from, FOREVER);
    }

    pub(crate) fn n_faults(&self) -> u64 {
        self.n_faults.load(Ordering::Relaxed)
    }

    /// Records the deadline of a relay's invocation.
    pub(crate) fn deadline(&self, login: &str, at: i64) {
        self.deadlines.line(&[&login, &at]);
    }

    /// Keeps the warnings and errors of a relay's log. Its clock may be ahead of the machine's.
    pub(crate) fn warnings(&self, login: &str, log: &str, seconds_ahead: i64) {
        for (at, text) in log.lines().filter_map(warning) {
            let at = at - i128::from(seconds_ahead) * 1_000_000;
            self.warnings.line(&[&login, &at, &text]);
        }
    }

    /// Records a heartbeat, which shows that the machine is running.
    pub(crate) fn heartbeat(&self) {
        self.pulse.line(&[&now()]);
    }

    /// Everything is in the files when this returns.
    pub(crate) fn flush(&self) -> anyhow::Result<()> {
        let of_work =
            [&self.transactions, &self.messages, &self.cancels, &self.requests, &self.receipts];
        let of_support = [&self.replays, &self.erasures];
        let of_machine = [&self.faults, &self.deadlines, &self.warnings, &self.pulse];
        let of_trials =
            [&self.statuses, &self.readiness, &self.read_only, &self.switchovers, &self.staging];
        for tsv in of_work.into_iter().chain(of_support).chain(of_machine).chain(of_trials) {
            tsv.0.lock().unwrap_or_else(PoisonError::into_inner).flush()?;
        }
        Ok(())
    }
}

impl TsvFile {
    fn line(&self, fields: &[&dyn Display]) {
        let mut file = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (place, field) in fields.iter().enumerate() {
            let before = if place == 0 { "" } else { "\t" };
            write!(file, "{before}{field}").expect("the history can be written");
        }
        writeln!(file).expect("the history can be written");
    }
}

/// The time and the text of a log line, if it is a warning or an error.
fn warning(line: &str) -> Option<(i128, String)> {
    let line: Value = serde_json::from_str(line).ok()?;
    if line["level"] != "WARN" && line["level"] != "ERROR" {
        return None;
    }
    let at = OffsetDateTime::parse(line["timestamp"].as_str()?, &Rfc3339).ok()?;
    // As JSON, a field has no tab or line break.
    let fields = ["message", "error.type", "error"].iter().filter_map(|name| line.get(name));
    let text = fields.map(Value::to_string).collect::<Vec<_>>().join(" ");
    Some((at.unix_timestamp_nanos() / 1000, text))
}

/// The machine's clock, in microseconds since 1970.
pub(crate) fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is later than 1970");
    i64::try_from(since.as_micros()).expect("microseconds fit for 290,000 years")
}

/// `t` or `f`.
pub(crate) fn flag(is: bool) -> char {
    if is { 't' } else { 'f' }
}

/// A digest of a body and its attributes, in order of their names.
pub(crate) fn digest<'a>(
    body: &str,
    attributes: impl IntoIterator<Item = (&'a str, &'a str, &'a str)>,
) -> String {
    let mut hash = Sha256::new();
    hash.update(body);
    for (name, kind, value) in attributes {
        hash.update(format!("\0{name}\0{kind}\0{value}"));
    }
    let bytes = hash.finalize();
    bytes[..12].iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}
