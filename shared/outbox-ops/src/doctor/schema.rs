//! Reports how the schema differs from a new install, and what its row security hides.

use outbox_runtime::advice::migrate_as_owner;
use outbox_store::{Cure, Difference, HiddenRows, Login};

use super::finding::Finding;
use crate::advice::from_store;
use crate::repairs::hidden_rows;

/// The most differences that one finding names.
const FEW: usize = 4;

/// Differences of one subject and cure share a finding.
pub(super) fn judge(differences: &[Difference]) -> Vec<Finding> {
    let mut groups: Vec<(_, Vec<&str>)> = Vec::new();
    for Difference { subject, text, is_harmful, cure } in differences {
        let advice = match cure {
            Cure::Migrate { .. } => format!("Run {}", migrate_as_owner()),
            Cure::ByHand(advice) => from_store(advice),
        };
        let key = (*subject, *is_harmful, advice);
        match groups.iter_mut().find(|(known, _)| *known == key) {
            Some((_, texts)) => texts.push(text),
            None => groups.push((key, vec![text])),
        }
    }

    let finding = |((subject, is_harmful, advice), texts): ((&str, bool, String), Vec<&str>)| {
        let named = texts[..texts.len().min(FEW)].join("; ");
        let advice = match texts.len().saturating_sub(FEW) {
            0 => format!("{named}. {advice}"),
            n_more => format!("{named}; and {n_more} more. {advice}"),
        };
        if is_harmful { Finding::problem(subject, advice) } else { Finding::note(subject, advice) }
    };
    let mut findings: Vec<_> = groups.into_iter().map(finding).collect();

    if !differences.iter().any(|difference| difference.subject == Difference::INDEXES) {
        findings.insert(0, Finding::ok(Difference::INDEXES, "all indexes are in place and valid"));
    }
    if !differences.iter().any(|difference| difference.is_harmful) {
        let said = "all tables, triggers, functions and views are in place, with one owner";
        findings.insert(0, Finding::ok("schema", said));
    }
    findings
}

/// Ignores policies that limit only a producer or a consumer, because teams may want those.
pub(super) fn judge_row_security(hidden: &[HiddenRows], role: Login) -> Option<Finding> {
    let is_application = matches!(role, Login::Producer | Login::Consumer);
    let matters = |of: &&HiddenRows| !(is_application && of.is_login && !of.is_owner);
    let (text, statements) = hidden_rows(&hidden.iter().filter(matters).collect::<Vec<_>>())?;
    Some(Finding::problem("row security", format!("{text}. Run `{statements}`")))
}
