//! What a database has lost or hides, in words: for `outbox doctor`, `status` and `migrate`.

use std::fmt::Display;

use outbox_store::{EVERYBODY, HiddenRows, Repair, Repairs};

/// Missing rights, by role.
pub(crate) fn lost_rights(repairs: &Repairs) -> Option<String> {
    let mut counts: Vec<(&str, usize)> = Vec::new();
    for Repair { of, .. } in &repairs.rights {
        match counts.iter_mut().find(|(known, _)| known == of) {
            Some((_, n)) => *n += 1,
            None => counts.push((of, 1)),
        }
    }
    let lost = counts.iter().map(|(of, n)| match (*of, n) {
        (EVERYBODY, n) => format!("every login can run {n} of the outbox's functions"),
        (role, 1) => format!("{role} lacks 1 of its rights"),
        (role, n) => format!("{role} lacks {n} of its rights"),
    });
    let lost: Vec<_> = lost.collect();
    (!lost.is_empty())
        .then(|| format!("{} (typical after a restore without privileges)", lost.join(", ")))
}

/// Sequences that are behind, and the statements that set them.
pub(crate) fn lost_ids(repairs: &Repairs) -> Option<(String, String)> {
    let join = |of: fn(&Repair) -> &str, separator| {
        repairs.ids.iter().map(of).collect::<Vec<_>>().join(separator)
    };
    (!repairs.ids.is_empty()).then(|| {
        let tables = join(|repair| &repair.of, ", ");
        let text = format!(
            "the id sequences of {tables} are behind the existing rows, so enqueue fails with \
             23505 or new messages overtake older ones"
        );
        (text, join(|repair| &repair.statement, "; "))
    })
}

/// What a sequence that reserves several ids does, and the statement that ends it.
pub(crate) fn cached_ids(n_ids: impl Display, schema: &str) -> (String, String) {
    let text =
        format!("each session reserves {n_ids} ids, so a group's messages can overtake each other");
    (text, format!("ALTER SEQUENCE {schema}.message_id_seq CACHE 1"))
}

/// What row security hides, and the statements that end it. A policy for a shared role usually
/// covers the login too.
pub(crate) fn hidden_rows(hidden: &[&HiddenRows]) -> Option<(String, String)> {
    let is_covered = |of: &HiddenRows| {
        let is_shared = |other: &&HiddenRows| !other.is_login && !other.is_owner;
        let mut same_table = hidden.iter().filter(|other| other.table == of.table);
        of.is_login && !of.is_owner && same_table.any(is_shared)
    };
    let mut places = Vec::new();
    let mut statements = Vec::new();
    for of in hidden.iter().filter(|of| !is_covered(of)) {
        places.push(format!("{} from {}", of.table, of.role));
        if !statements.contains(&of.statement) {
            statements.push(of.statement.clone());
        }
    }
    let text = format!("row security hides rows of {}", places.join(", of "));
    (!places.is_empty()).then(|| (text, statements.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn repair(of: &str, statement: &str) -> Repair {
        let mut repair = Repair::default();
        repair.of = of.to_owned();
        repair.statement = statement.to_owned();
        repair
    }

    #[test]
    fn missing_privileges_are_counted_by_role_and_lagging_sequences_get_repair_sql() {
        assert_eq!(lost_rights(&Repairs::default()), None);
        assert_eq!(lost_ids(&Repairs::default()), None);
        let rights = [EVERYBODY, "outbox_relay", "outbox_relay"].map(|of| repair(of, "GRANT"));
        let ids = ["message", "run"].map(|of| repair(of, &format!("SELECT setval({of})")));
        let mut repairs = Repairs::default();
        repairs.rights = rights.to_vec();
        repairs.ids = ids.to_vec();
        let lost = lost_rights(&repairs).unwrap();
        assert!(lost.contains("1 of the") && lost.contains("outbox_relay lacks 2"), "{lost}");
        let (text, statements) = lost_ids(&repairs).unwrap();
        assert!(text.contains("message, run"), "{text}");
        assert_eq!(statements, "SELECT setval(message); SELECT setval(run)");
    }
}
