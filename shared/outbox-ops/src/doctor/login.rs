//! Judges the login: its role, and the rights that it lacks.

use outbox_advice::migrate_as_owner;
use outbox_store::{Lacking, Login};

use super::finding::Finding;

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

/// The most GRANT statements to print for a role that has lost rights.
const FEW: usize = 3;

/// Reports the missing rights, and how to grant them. `has_lost` says that the shared role itself
/// lacks some.
pub(super) fn judge(login: &str, role: Login, lacking: &[Lacking], has_lost: bool) -> Finding {
    let group = role.group();
    let work = role.as_str();
    if lacking.is_empty() {
        return Finding::ok("role", format!("{login} has the rights that the {work} needs"));
    }
    let rights: Vec<_> = lacking.iter().map(|lacking| lacking.right.as_str()).collect();
    let grants_to = |to: &str| {
        let grants = rights.iter().map(|right| format!("GRANT {right} TO {to}"));
        grants.collect::<Vec<_>>().join("; ")
    };
    let migrate = migrate_as_owner();
    let mend = if !lacking.iter().any(|lacking| lacking.is_member) {
        format!("Run `GRANT {group} TO {login}`, or run doctor with the {work}'s login")
    } else if !has_lost {
        format!("This schema doesn't use the shared roles. Run `{}`", grants_to(login))
    } else if rights.len() <= FEW {
        format!("The role {group} has lost these rights. Run `{}`, or {migrate}", grants_to(group))
    } else {
        format!("The role {group} has lost these rights. Run {migrate}")
    };
    let rights = rights.join(", ");
    Finding::problem("role", format!("{login} lacks {rights}, which the {work} needs. {mend}"))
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
            [right("SELECT ON outbox.message"), right("EXECUTE ON FUNCTION outbox.record_run")]
        };
        let finding = judge("ada", Login::Relay, &lacking(false), false);
        assert_eq!(finding.severity, Severity::Problem);
        for named in ["lacks SELECT ON outbox.message, EXECUTE", "`GRANT outbox_relay TO ada`"] {
            assert!(finding.advice.contains(named), "{finding:?}");
        }
        for (has_lost, who) in [(true, "outbox_admin"), (false, "ada")] {
            let finding = judge("ada", Login::Purge, &lacking(true), has_lost);
            let named = format!("`GRANT SELECT ON outbox.message TO {who}; GRANT EXECUTE");
            assert!(finding.advice.contains(&named), "{finding:?}");
        }
        assert_eq!(judge("ada", Login::Relay, &[], false).severity, Severity::Ok);
    }
}
