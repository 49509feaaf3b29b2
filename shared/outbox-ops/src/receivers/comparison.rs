//! Turns the filters' answers for one destination's sample into findings.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use outbox::{AttributeType, Defect, Destination, Detail, Wire};
use outbox_receivers::{Answer, Audience, Miss, Place, Receiver, Reception, Verdict};
use outbox_runtime::advice::Command;

use super::sample::Sample;
use super::unreadable;
use crate::doctor::{Finding, Severity};
use crate::words::messages_in_words;

/// These keep a finding short. `outbox show` lists every receiver.
const MAX_REASONS: usize = 3;
const MAX_NAMES: usize = 20;

/// A message of the sample, and what would happen to it.
pub(super) struct Compared {
    id: i64,
    message_type: String,
    /// `None` if somebody receives it.
    trouble: Option<SampleTrouble>,
    matched_by: Vec<String>,
    /// The receivers that refuse it only because it lacks something. If nobody matches, `trouble`
    /// says that instead.
    lacking: Vec<(String, Miss)>,
    /// The receivers whose answer is unknown, with the same exception.
    unknown: Vec<String>,
    /// The attributes that go as `Binary`, which filters don't see.
    binary: Vec<String>,
}

/// Why a message may reach nobody. Types with the same trouble share a finding.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SampleTrouble {
    /// The relay would mark it dead, with this code.
    Defect(String),
    Nobody(Reasons),
    CantTell(Reasons),
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Reasons {
    text: String,
    /// What the message lacks for the receiver that is closest to a match.
    lack: Option<Miss>,
}

/// What was compared for one destination.
pub(super) struct Comparison<'a> {
    pub(super) subject: &'a str,
    pub(super) destination: &'a Destination,
    pub(super) sample: &'a Sample,
    pub(super) receivers: &'a [Receiver],
    pub(super) messages: Vec<Compared>,
    /// Why the rest of the sample was not compared.
    pub(super) stopped_by: Option<String>,
}

impl Compared {
    pub(super) fn new(
        id: i64,
        message_type: String,
        result: Result<(Wire, Reception), Defect>,
    ) -> Self {
        let attributes = result.iter().flat_map(|(wire, _)| &wire.attributes);
        let binary = attributes.filter(|it| it.data_type == AttributeType::Binary);
        let binary = binary.map(|it| it.name.clone()).collect();
        let (trouble, answers) = match result {
            Err(defect) => (Some(SampleTrouble::Defect(defect.code().to_owned())), Vec::new()),
            Ok((_, reception)) => match reception.reach() {
                Audience::Somebody => (None, reception.answers),
                Audience::Nobody => {
                    (Some(SampleTrouble::Nobody(Reasons::of(&reception))), Vec::new())
                }
                Audience::CantTell => {
                    (Some(SampleTrouble::CantTell(Reasons::of(&reception))), Vec::new())
                }
            },
        };
        let (mut matched_by, mut lacking, mut unknown) = (Vec::new(), Vec::new(), Vec::new());
        for Answer { receiver, verdict, .. } in answers {
            match verdict {
                Verdict::Matches => matched_by.push(receiver),
                Verdict::CantTell(_) => unknown.push(receiver),
                _ => lacking.extend(only_lack(&verdict).map(|miss| (receiver, miss.clone()))),
            }
        }
        Self { id, message_type, trouble, matched_by, lacking, unknown, binary }
    }
}

impl Reasons {
    fn of(reception: &Reception) -> Self {
        let mut answers: Vec<_> = reception.answers.iter().collect();
        answers.sort_by_key(|answer| match &answer.verdict {
            verdict if unreadable::is_cause_of(verdict) => 0,
            verdict if only_lack(verdict).is_some() => 1,
            Verdict::Misses(misses) => 3 + misses.len(),
            _ => 2,
        });
        let Some(closest) = answers.first() else {
            return Self { text: "found no subscription, rule or subscriber".into(), lack: None };
        };
        let reasons = answers.iter().map(|it| format!("{} ({})", it.receiver, it.verdict));
        Self { text: first(MAX_REASONS, reasons), lack: only_lack(&closest.verdict).cloned() }
    }
}

/// The first thing that a message lacks, such as a field or readable attributes, if a filter has no
/// other objection. That points to a wrong shape, while a filter that wants another value is
/// usually meant for other messages.
fn only_lack(verdict: &Verdict) -> Option<&Miss> {
    let Verdict::Misses(misses) = verdict else { return None };
    let is_lack =
        |miss: &Miss| matches!(miss, Miss::Missing(_) | Miss::BodyIsNoObject | Miss::Unreadable(_));
    misses.first().filter(|_| misses.iter().all(is_lack))
}

impl Comparison<'_> {
    /// The result is `ok` only if nothing is left in doubt.
    pub(super) fn judge(&self) -> Vec<Finding> {
        let mut findings = self.unreceived_types();
        findings.extend(self.starved_receivers());
        findings.extend(self.doubts().into_iter().map(|it| Finding::note(self.subject, it)));

        let compared = format!(
            "compared {} of {} (waiting or recent), covering {} of {} types",
            self.messages.len(),
            messages_in_words(self.sample.n_seen),
            types_of(&self.messages).len(),
            self.sample.n_types
        );

        // Their filters may be meant for other messages, so only the operator can judge this.
        let served = self.served();
        let names = self.receivers.iter().map(|it| &it.name);
        let idle: Vec<_> = names.filter(|name| !served.contains(name)).collect();
        let idle = if idle.is_empty() || served.is_empty() {
            String::new()
        } else {
            format!(". Found no match for {}", first(MAX_NAMES, idle.iter()))
        };

        findings.push(if findings.is_empty() && idle.is_empty() {
            let result = "each has a receiver whose filter accepts it. Delivery was not tested";
            Finding::ok(self.subject, format!("{compared}: {result}"))
        } else {
            Finding::note(self.subject, compared + &idle)
        });
        findings
    }

    /// The receivers that get any of the messages.
    fn served(&self) -> BTreeSet<&String> {
        self.messages.iter().flat_map(|it| &it.matched_by).collect()
    }

    fn unreceived_types(&self) -> Vec<Finding> {
        let received = types_of(self.messages.iter().filter(|it| it.trouble.is_none()));
        let mut groups = BTreeMap::<_, Vec<&Compared>>::new();
        for message in &self.messages {
            if let Some(trouble) = &message.trouble {
                let is_partly = received.contains(message.message_type.as_str());
                groups.entry((trouble, is_partly)).or_default().push(message);
            }
        }

        let findings = groups.into_iter().map(|((trouble, is_partly), messages)| {
            let some = if is_partly { "some " } else { "" };
            let which = format!("{some}{}", describe(&messages));
            let (is_problem, text, lack) = match trouble {
                SampleTrouble::Defect(code) => {
                    (true, format!("the relay would mark {which} as dead ({code})"), None)
                }
                // A filter that chooses among a type's messages by their values is doing its job.
                SampleTrouble::Nobody(Reasons { text, lack }) => (
                    !is_partly || lack.is_some(),
                    format!("nobody would receive {which}: {text}"),
                    lack.as_ref(),
                ),
                SampleTrouble::CantTell(Reasons { text, lack }) => (
                    lack.is_some(),
                    format!("can't tell whether anybody would receive {which}: {text}"),
                    lack.as_ref(),
                ),
            };
            self.finding(is_problem, text, lack, messages[0])
        });
        findings.collect()
    }

    /// One receiver without a filter, such as an audit queue, must not hide that the others get
    /// nothing.
    fn starved_receivers(&self) -> Vec<Finding> {
        let served = self.served();
        let mut groups = BTreeMap::<_, (BTreeSet<&String>, Vec<&Compared>)>::new();
        for message in &self.messages {
            for (receiver, miss) in &message.lacking {
                let group = groups.entry((served.contains(receiver), miss));
                let (receivers, messages) = group.or_default();
                receivers.insert(receiver);
                messages.push(message);
            }
        }
        let findings = groups.into_iter().map(|((gets_others, miss), (receivers, messages))| {
            let receivers = first(MAX_NAMES, receivers.iter());
            let text = format!("{receivers} would miss {}: {miss}", describe(&messages));
            let is_problem = !gets_others || matches!(miss, Miss::Unreadable(_));
            self.finding(is_problem, text, Some(miss), messages[0])
        });
        findings.collect()
    }

    fn doubts(&self) -> Vec<String> {
        let mut doubts = Vec::new();
        if let Some(example) = self.messages.iter().find(|it| !it.unknown.is_empty()) {
            let unknown: BTreeSet<_> = self.messages.iter().flat_map(|it| &it.unknown).collect();
            let unknown = first(MAX_NAMES, unknown.iter());
            doubts.push(format!("can't tell what {unknown} would receive. {}", see(example)));
        }
        if let Some(cause) = &self.stopped_by {
            doubts.push(format!("the comparison stopped early: {cause}"));
        }
        if (types_of(&self.messages).len() as u64) < self.sample.n_types {
            doubts.push("some message types were not compared".to_owned());
        }
        if self.sample.is_cut {
            doubts
                .push("only a part of the backlog was read. The rest may have other types".into());
        }
        doubts
    }

    fn finding(
        &self,
        is_problem: bool,
        text: String,
        lack: Option<&Miss>,
        example: &Compared,
    ) -> Finding {
        let sentences =
            [Some(text), lack.and_then(|it| self.cure(it, example)), Some(see(example))];
        Finding {
            severity: if is_problem { Severity::Problem } else { Severity::Note },
            subject: self.subject.to_owned(),
            advice: sentences.into_iter().flatten().collect::<Vec<_>>().join(". "),
        }
    }

    fn cure(&self, lack: &Miss, example: &Compared) -> Option<String> {
        let field = match lack {
            Miss::Missing(field) => field,
            Miss::Unreadable(_) => return Some(unreadable::cure(self.destination)),
            _ => return None,
        };

        let name = &field.name;
        let is_outside_wrapper = name
            .strip_prefix("detail.")
            .is_some_and(|path| !path.starts_with("data.") && !path.starts_with("metadata."));
        match field.place {
            Place::Attribute if self.destination.is_binary_header(name) => Some(format!(
                "Filters don't see Binary attributes, so take {name} out of binary_headers"
            )),
            Place::Attribute if example.binary.contains(name) => Some(format!(
                "{name} has a quote, a backslash or a control character, so it goes as Binary, which \
                 filters don't see. Enqueue it without that character, or filter on the body"
            )),
            Place::Attribute if self.destination.type_attribute.is_none() => Some(format!(
                "If {name} is the message type, give the destination \"type_attribute\": \
                 \"{name}\". Otherwise enqueue it as a header"
            )),
            Place::Attribute => Some(format!("Enqueue {name} as a header")),
            Place::Event if is_outside_wrapper && self.destination.detail == Detail::Wrapped => {
                Some(
                    "The payload is under detail.data. To make it the whole detail, give the \
                 destination \"detail\": \"payload\" or \"payload_with_id\""
                        .to_owned(),
                )
            }
            _ => None,
        }
    }
}

fn see(example: &Compared) -> String {
    format!("See `{}`", Command::new("show").arg(example.id))
}

fn types_of<'a>(messages: impl IntoIterator<Item = &'a Compared>) -> BTreeSet<&'a str> {
    messages.into_iter().map(|it| it.message_type.as_str()).collect()
}

fn describe(messages: &[&Compared]) -> String {
    format!("messages of type {}", first(MAX_NAMES, types_of(messages.iter().copied()).iter()))
}

/// `a, b and 3 more`
fn first(limit: usize, items: impl ExactSizeIterator<Item = impl Display>) -> String {
    let n_more = items.len().saturating_sub(limit);
    let shown = items.take(limit).map(|it| it.to_string()).collect::<Vec<_>>().join(", ");
    if n_more == 0 { shown } else { format!("{shown} and {n_more} more") }
}
