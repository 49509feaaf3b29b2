//! Settings of the relay: where messages go, and how a run claims, retries and stops.

use std::io;
use std::path::Path;
use std::time::Duration;

use outbox::{Backoff, Destinations, RunPolicy};

use crate::file;
use crate::settings::reader::Reader;
use crate::settings::{Program, Sources, table};

/// Settings of the relay.
#[derive(Clone, Debug)]
pub struct RelaySettings {
    /// Where messages go. A relay's is never empty; another program's may be.
    pub destinations: Destinations,
    /// How a run claims, retries and stops.
    pub policy: RunPolicy,
    /// The kill switch: whether runs do anything at all.
    pub enabled: bool,
    /// Whether a lingering run listens to the doorbell, where that is safe.
    pub has_doorbell: bool,
    /// When the function starts extra relays. With `None`, it never does.
    pub fan_out: Option<FanOut>,
}

/// When the function starts extra relays, and how many.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FanOut {
    /// It starts one for this many due messages.
    pub threshold: u32,
    /// The most extra relays that one run starts.
    pub max_helpers: u32,
}

impl RelaySettings {
    pub(super) fn read(reader: &mut Reader, program: Program) -> Self {
        Self {
            destinations: destinations(reader, program),
            policy: policy(reader),
            enabled: reader.word(&table::ENABLED) == "true",
            has_doorbell: reader.word(&table::DOORBELL) == "true",
            fan_out: fan_out(reader),
        }
    }
}

fn fan_out(reader: &mut Reader) -> Option<FanOut> {
    let threshold = reader.whole(&table::FANOUT_THRESHOLD);
    let max_helpers = reader.whole(&table::MAX_HELPERS);
    (threshold > 0).then_some(FanOut { threshold, max_helpers })
}

fn destinations(reader: &mut Reader, program: Program) -> Destinations {
    let inline = reader.text(&table::DESTINATIONS).map(str::to_owned);
    let file = reader.text(&table::DESTINATIONS_FILE).map(str::to_owned);
    let (setting, text) = match (inline, file) {
        (Some(text), None) => (&table::DESTINATIONS, Ok(unescaped(text))),
        (None, Some(path)) => (&table::DESTINATIONS_FILE, read_text(Path::new(&path))),
        (Some(_), Some(_)) => {
            let problem = "conflicts with OUTBOX_DESTINATIONS (set only one of them)";
            reader.refuse(&table::DESTINATIONS_FILE, problem);
            return Destinations::default();
        }
        (None, None) => {
            if program == Program::Relay {
                let problem = "is not set (set either it or OUTBOX_DESTINATIONS_FILE)";
                reader.require(&table::DESTINATIONS, problem);
            }
            return Destinations::default();
        }
    };

    let parse = if Sources::are_set(reader) {
        Destinations::shared_from_json
    } else {
        Destinations::from_json
    };
    match text {
        Err(problem) => reader.refuse(setting, &format!("cannot be read ({problem})")),
        Ok(text) if text.starts_with("ssm:") => {
            reader.refuse(setting, "names an SSM parameter, which is not supported yet");
        }
        Ok(text) => match parse(&text) {
            Ok(destinations) => return destinations,
            Err(_) if text.contains("{source}") && !Sources::are_set(reader) => {
                reader.require_other(setting, "{source} needs OUTBOX_SOURCES, which is not set");
            }
            Err(problem) => reader.complain(setting, &problem),
        },
    }
    Destinations::default()
}

/// Reads a file of destinations, in any encoding that [`crate::plain_text`] knows.
pub fn read_text(path: &Path) -> io::Result<String> {
    let problem = "it is not UTF-8, nor UTF-16 with a byte order mark";
    let text = String::from_utf8(file::read(path)?).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, problem))
}

/// Where `docker --env-file` keeps double quotes, it keeps the backslashes inside them too.
fn unescaped(text: String) -> String {
    if !text.starts_with("{\\\"") {
        return text;
    }
    serde_json::from_str(&format!("\"{text}\"")).unwrap_or(text)
}

fn policy(reader: &mut Reader) -> RunPolicy {
    let seconds = |number: u32| Duration::from_secs(number.into());
    let millis = |number: u32| Duration::from_millis(number.into());
    let policy = RunPolicy {
        batch_size: reader.whole(&table::BATCH_SIZE),
        claim_bytes: claim_bytes(reader.memory_mib),
        concurrency: concurrency(reader),
        lease: seconds(reader.whole(&table::LEASE)),
        max_attempts: reader.whole(&table::MAX_ATTEMPTS),
        backoff: Backoff {
            base: millis(reader.whole(&table::BACKOFF_BASE)),
            max: millis(reader.whole(&table::BACKOFF_MAX)),
        },
        linger: seconds(reader.whole(&table::LINGER)),
        poll: millis(reader.whole(&table::POLL)),
        deadline_margin: millis(reader.whole(&table::DEADLINE_MARGIN)),
    };
    check_together(reader, &policy);
    policy
}

fn concurrency(reader: &mut Reader) -> usize {
    match reader.whole_if_given(&table::CONCURRENCY) {
        Some(given) => given as usize,
        None => RunPolicy::default().concurrency,
    }
}

/// A sixteenth of the function's memory. A run holds twice that, and each byte up to three times,
/// which stays under half of it. Even the smallest function can still fill many requests.
fn claim_bytes(memory_mib: Option<u64>) -> u64 {
    match memory_mib {
        Some(mib) => (mib << 20) / 16,
        None => RunPolicy::default().claim_bytes,
    }
    .clamp(4 << 20, 64 << 20)
}

/// Checks the rules that involve several settings.
fn check_together(reader: &mut Reader, policy: &RunPolicy) {
    if policy.backoff.max < policy.backoff.base {
        let base = policy.backoff.base.as_millis();
        let problem = format!("is less than {}={base}", table::BACKOFF_BASE.name);
        reader.refuse(&table::BACKOFF_MAX, &problem);
    }
    if let Some(timeout) = reader.whole_if_given(&table::FUNCTION_TIMEOUT) {
        check_timeout(reader, policy, timeout);
    }
}

/// Checks the settings against the function's timeout, in seconds.
fn check_timeout(reader: &mut Reader, policy: &RunPolicy, timeout: u32) {
    let run = Duration::from_secs(timeout.into());
    let name = table::FUNCTION_TIMEOUT.name;
    // A run that outlives its leases would resend what another relay has claimed.
    if policy.lease < run {
        let problem = format!(
            "is shorter than the function's timeout ({name}={timeout}), so messages could be \
             sent twice"
        );
        let range = format!("{} to 3600 seconds", timeout.max(10));
        let example = timeout.max(10).to_string();
        reader.refuse_within(&table::LEASE, &problem, &range, &example);
    }
    // Nothing is claimed within the margin, so a run that is all margin would send nothing at all.
    if policy.deadline_margin >= run {
        let problem = format!(
            "uses up the function's whole timeout ({name}={timeout}), so nothing would be sent"
        );
        let range = format!("500 to {} milliseconds", timeout * 1_000 - 1);
        let example = (timeout * 500).to_string();
        reader.refuse_within(&table::DEADLINE_MARGIN, &problem, &range, &example);
    }
}
