//! Judges the login's role and the rights that it lacks, and lists who is admitted.

use outbox_runtime::advice::{both_grants, migrate_as_owner, name_in_sql};
use outbox_store::{Admission, Lacking, Login};

use super::finding::Finding;
use crate::admission;

/// Guesses a login's role from its memberships. Returns `None` if they don't show its purpose: a
/// superuser is a member of all roles, and the owner or a read-only login of none.
pub(super) fn role_of(member_of: &[String]) -> Option<Login> {
    let is_member = |role: &Login| member_of.iter().any(|name| name == role.group());
    let known = [Login::Relay, Login::Admin, Login::Producer, Login::Consumer];
    if known.iter().all(is_member) { None } else { known.into_iter().find(is_member) }
}

/// It suggests no role, because any of them would let a reader write.
pub(super) fn without_role(login: &str) -> Finding {
    Finding::note(
        "role",
        format!(
            "{login} has no outbox role, so its rights were not checked. If it is to do more than \
             read, name its role with --as (docs/deploying/database.md#roles-and-privileges)"
        ),
    )
}

/// Lists who is admitted. A shared role among them may be meant, as on a developer's own server.
pub(super) fn admitted(admission: &Admission) -> Finding {
    let finding = if admission.shared().is_empty() { Finding::ok } else { Finding::note };
    finding("access", admission::in_words(admission))
}

/// The most GRANT statements to print for a role that has lost rights.
const FEW: usize = 3;

/// Reports the missing rights, and how to grant them. `schema` is its name in SQL.
pub(super) fn judge(login: &str, role: Login, lacking: &[Lacking], schema: &str) -> Finding {
    let group = role.group();
    let work = role.as_str();
    if lacking.is_empty() {
        return Finding::ok("role", format!("{login} has the rights that the {work} needs"));
    }
    let rights: Vec<_> = lacking.iter().map(|lacking| lacking.right.as_str()).collect();
    let cure = if lacking.iter().any(|lacking| lacking.is_member) {
        cure_for_member(login, group, lacking)
    } else {
        let grants = both_grants(group, schema, &name_in_sql(login));
        format!("Run doctor with the {work}'s login. If this is that login, run `{grants}`")
    };
    let rights = rights.join(", ");
    Finding::problem("role", format!("{login} lacks {rights}, which the {work} needs. {cure}"))
}

/// A member lacks either its own admission, or what its role has lost.
fn cure_for_member(login: &str, group: &str, lacking: &[Lacking]) -> String {
    let (admission, lost): (Vec<_>, Vec<_>) = lacking.iter().partition(|it| it.is_admission());
    let grants = |rights: &[&Lacking], to: &str| {
        let grants = rights.iter().map(|lacking| format!("GRANT {} TO {to}", lacking.right));
        grants.collect::<Vec<_>>().join("; ")
    };
    let migrate = migrate_as_owner();
    let restore = match lost.len() {
        0 => None,
        1..=FEW => Some(format!("Run `{}`, or {migrate}", grants(&lost, group))),
        _ => Some(format!("Run {migrate}")),
    };
    let restore = restore.map(|how| format!("The role {group} has lost rights. {how}"));
    let admit = (!admission.is_empty()).then(|| {
        let grant = grants(&admission, &name_in_sql(login));
        format!("It has the role {group}, but this outbox doesn't admit it. Run `{grant}`")
    });
    admit.into_iter().chain(restore).collect::<Vec<_>>().join(". ")
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity;
    use super::*;

    #[test]
    fn a_logins_purpose_is_inferred_from_its_roles() {
        for (member_of, role) in [
            (&["outbox_relay"][..], Some(Login::Relay)),
            (&["outbox_admin"], Some(Login::Admin)),
            (&["outbox_producer"], Some(Login::Producer)),
            (&["outbox_consumer"], Some(Login::Consumer)),
            (&["outbox_admin", "outbox_producer"], Some(Login::Admin)),
            (&["outbox_admin", "outbox_producer", "outbox_relay"], Some(Login::Relay)),
            (&["outbox_admin", "outbox_consumer", "outbox_producer", "outbox_relay"], None),
            (&[], None),
        ] {
            let member_of: Vec<_> = member_of.iter().map(|&name| name.to_owned()).collect();
            assert_eq!(role_of(&member_of), role);
        }
    }

    #[test]
    fn a_missing_privilege_comes_with_the_grant_for_the_login_or_its_role() {
        let lacking = |is_member| {
            let right = |right: &str| Lacking { right: right.to_owned(), is_member };
            [
                "USAGE ON SCHEMA shop",
                "SELECT ON shop.message",
                "EXECUTE ON FUNCTION shop.record_run",
            ]
            .map(right)
        };
        let finding = judge("Ada", Login::Relay, &lacking(false), "shop");
        assert_eq!(finding.severity, Severity::Problem);
        let both = r#"`GRANT outbox_relay TO "Ada"; GRANT USAGE ON SCHEMA shop TO "Ada"`"#;
        for named in ["lacks USAGE ON SCHEMA shop, SELECT ON shop.message, EXECUTE", both] {
            assert!(finding.advice.contains(named), "{finding:?}");
        }
        let advice = judge("ada", Login::Purge, &lacking(true), "shop").advice;
        for named in [
            "`GRANT USAGE ON SCHEMA shop TO ada`",
            "`GRANT SELECT ON shop.message TO outbox_admin; GRANT EXECUTE",
        ] {
            assert!(advice.contains(named), "{advice}");
        }
        assert_eq!(judge("ada", Login::Relay, &[], "shop").severity, Severity::Ok);
    }
}
