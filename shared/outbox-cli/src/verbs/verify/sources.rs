//! Verifies each source of a stack: the functions' access to it, and a probe through it.
//!
//! A *source* is one of many outboxes that a relay serves.

use outbox_ops::{Failure, Finding, Severity};
use serde::Serialize;

use super::stack::Stack;
use super::{functions, probe};
use crate::all_sources::AllSources;
use crate::all_sources::summary::{Judged, Summary, Trouble, sources_in_words};
use crate::backend::Backend;

#[derive(Serialize)]
pub(super) struct Verified {
    /// Absent if no probe was sent, or if it did not arrive.
    probe_latency_ms: Option<i64>,
    findings: Vec<Finding>,
    #[serde(skip)]
    source: String,
    #[serde(skip)]
    has_outbox: bool,
}

pub(super) async fn verify_all(
    stack: &Stack,
    sources: &AllSources,
    is_woken: bool,
) -> Result<Summary<Verified>, Failure> {
    let verify = async |admin: &Backend| {
        let source = admin.source().unwrap_or_default();
        let functions::CheckedFunctions { mut findings, has_outbox, lacks_sqs, .. } =
            Box::pin(functions::check_source(stack, admin)).await?;
        let mut probe_latency_ms = None;
        if has_outbox && !lacks_sqs {
            let (finding, latency_ms) = Box::pin(probe::send(stack, admin, is_woken)).await;
            probe_latency_ms = latency_ms;
            findings.push(finding);
        }
        Ok(Verified { probe_latency_ms, findings, source: source.to_owned(), has_outbox })
    };
    Ok(Summary::of(Box::pin(sources.each(verify)).await?).expecting_sources())
}

impl Summary<Verified> {
    /// The source whose recorded runs show whether the schedules fire. The healthy ones come last.
    pub(super) fn healthiest(&self) -> Option<&str> {
        self.results().filter(|it| it.has_outbox).last().map(|it| it.source.as_str())
    }

    pub(super) fn slowest_probe_ms(&self) -> Option<i64> {
        self.results().filter_map(|it| it.probe_latency_ms).max()
    }

    pub(super) fn finding(&self) -> Finding {
        let n_arrived = self.results().filter(|it| it.probe_latency_ms.is_some()).count();
        let probes =
            format!("a probe went through {n_arrived} of {}", sources_in_words(self.sources.len()));
        match self.slowest_probe_ms() {
            _ if self.sources.is_empty() => {
                Finding::problem("sources", "none is listed, so no probe was sent")
            }
            _ if self.ok && n_arrived < self.sources.len() => {
                let cause =
                    "because the relay can't connect to SQS. Only probes need that VPC endpoint";
                Finding::note("sources", format!("{probes}, {cause}"))
            }
            Some(ms) if self.ok => {
                Finding::ok("sources", format!("{probes}, the slowest in {ms} ms"))
            }
            _ => Finding::problem("sources", format!("some have problems; {probes}")),
        }
    }
}

impl Judged for Verified {
    fn troubles(&self, source: &str) -> Vec<Trouble> {
        let problems = self.findings.iter().filter(|it| it.severity == Severity::Problem);
        problems.map(|finding| Trouble::of_finding(source, finding)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stack_with_an_empty_list_of_sources_does_not_pass() {
        assert_eq!(Summary::<Verified>::of(Vec::new()).finding().severity, Severity::Problem);
    }
}
