//! Finds grants that a new install doesn't give, and writes the SQL that revokes them.
//!
//! They usually come from `ALTER DEFAULT PRIVILEGES`. Backup logins rely on such grants, so they
//! are only reported.

use std::collections::BTreeSet;

use macro_rules_attribute::derive;

use super::{Cure, Difference, EXPECTED, ObjectKind, comparable, read};
use crate::schema::name::Schema;
use crate::schema::rights::{GROUPS, Login, is_open_to_everybody};
use crate::statement::FromRow;

pub(crate) const GRANTS: &str = include_str!("grants.sql");

/// The most objects that the text names for one list of privileges. The SQL has them all.
const MAX_NAMED: usize = 3;

/// A row of `grants.sql`.
#[derive(FromRow!)]
pub(crate) struct Grant {
    role_name: Option<String>,
    grantee: String,
    privilege: String,
    is_grantable: bool,
    kind: String,
    name: String,
    sql_name: String,
    column_name: Option<String>,
    sql_column: Option<String>,
    catalog_name: String,
    is_old_view: bool,
    n_of_kind: i64,
}

/// One role's grants beyond those of a new install.
pub(crate) struct ExtraGrants {
    pub(crate) grantee: String,
    grants: Vec<Grant>,
}

/// Objects of one kind on which a role has the same extra privileges.
struct SamePrivileges<'a> {
    privileges: String,
    /// One grant for each object.
    objects: Vec<&'a Grant>,
}

/// Keeps the order of the rows, so roles that can read or change messages come first.
pub(crate) fn extra_grants(grants: Vec<Grant>, schema: &Schema) -> Vec<ExtraGrants> {
    // The application may have its own tables and functions in this schema.
    let ours: BTreeSet<_> = EXPECTED
        .lines()
        .map(|line| read(line).rendered(schema))
        .filter(|object| object.kind.has_grants())
        .map(|object| comparable(&object.name, schema))
        .collect();
    let is_shared = has_other_tables(&grants);
    let extra = grants.into_iter().filter(|grant| {
        grant.is_extra()
            && (grant.is_old_view || ours.contains(&comparable(&grant.catalog_name, schema)))
    });
    let extra = extra.filter(|grant| grant.kind != "SCHEMA" || !is_shared);
    let by_grantee = group_by(extra, |grant| grant.grantee.clone());
    by_grantee.into_iter().map(|(grantee, grants)| ExtraGrants { grantee, grants }).collect()
}

/// Whether the application shares the schema, and so needs its own rights on it.
fn has_other_tables(grants: &[Grant]) -> bool {
    let is_table = |kind| matches!(kind, ObjectKind::Table | ObjectKind::View);
    let old_views: BTreeSet<_> =
        grants.iter().filter(|it| it.is_old_view).map(|it| &it.name).collect();
    let n_ours =
        EXPECTED.lines().filter(|line| is_table(read(line).kind)).count() + old_views.len();
    let table = grants.iter().find(|grant| grant.kind == "TABLE");
    table.is_some_and(|table| usize::try_from(table.n_of_kind).is_ok_and(|n| n > n_ours))
}

impl ObjectKind {
    fn has_grants(self) -> bool {
        matches!(self, Self::Table | Self::View | Self::Sequence | Self::Function)
    }
}

impl Grant {
    fn is_extra(&self) -> bool {
        let is_installed = match (self.installed_columns(), &self.column_name) {
            (Some(""), _) => true,
            (None, _) | (Some(_), None) => false,
            (Some(columns), Some(column)) => columns.split(", ").any(|known| known == column),
        };
        !is_installed || self.is_grantable
    }

    fn outbox_role(&self) -> Option<Login> {
        GROUPS.into_iter().find(|login| Some(login.group()) == self.role_name.as_deref())
    }

    /// The columns on which a new install gives this grantee this privilege. The empty text means
    /// the whole object.
    fn installed_columns(&self) -> Option<&'static str> {
        if self.role_name.is_none() {
            return is_open_to_everybody(&self.privilege, &self.name).then_some("");
        }
        if self.is_old_view {
            let is_reader = matches!(self.outbox_role()?, Login::Relay | Login::Admin);
            return (is_reader && self.privilege == "SELECT").then_some("");
        }
        let mut rights = self.outbox_role()?.rights().iter();
        let right = rights.find(|right| right.0 == self.privilege && right.1 == self.name)?;
        Some(right.2)
    }

    /// Revoking a privilege on a table also revokes it on the columns, so this must follow.
    fn restoring_statement(&self) -> Option<String> {
        let Self { privilege, kind, sql_name, grantee, .. } = self;
        let columns = match self.installed_columns()? {
            "" => String::new(),
            columns => format!(" ({columns})"),
        };
        Some(format!("GRANT {privilege}{columns} ON {kind} {sql_name} TO {grantee}"))
    }
}

impl ExtraGrants {
    pub(crate) fn difference(&self, schema: &Schema) -> Difference {
        let groups = self.by_privileges();
        let rights: Vec<_> = groups.iter().map(SamePrivileges::summary).collect();
        let option = if self.may_grant() { ". It may also grant some to others" } else { "" };
        // We know only what our own roles need.
        let limit = match self.grants[0].outbox_role() {
            Some(_) => "it needs",
            None => "a new install gives",
        };
        Difference {
            subject: "rights",
            text: format!(
                "{} has more rights than {limit}: {}{option}",
                self.grantee,
                rights.join("; ")
            ),
            is_harmful: false,
            cure: Cure::ByHand(format!(
                "That is expected only for a read-only or backup login. Otherwise first give each \
                 login the outbox role for its work, and then run this as the owner: `{}`",
                self.sql(&groups, schema)
            )),
        }
    }

    fn may_grant(&self) -> bool {
        self.grants.iter().any(|grant| grant.is_grantable)
    }

    fn by_privileges(&self) -> Vec<SamePrivileges<'_>> {
        let by_object = group_by(&self.grants, |grant| (&grant.kind, &grant.sql_name));
        let objects = by_object.into_iter().map(|(_, grants)| (privileges(&grants), grants[0]));
        let groups = group_by(objects, |(privileges, object)| (privileges.clone(), &object.kind));
        let groups = groups.into_iter().map(|((privileges, _), members)| SamePrivileges {
            privileges,
            objects: members.into_iter().map(|(_, object)| object).collect(),
        });
        groups.collect()
    }

    fn sql(&self, groups: &[SamePrivileges<'_>], schema: &Schema) -> String {
        // Postgres refuses a plain REVOKE while others have the right from this role.
        let cascade = if self.may_grant() { " CASCADE" } else { "" };
        let revoke = |group: &SamePrivileges<'_>| {
            let objects = group.objects_in_sql(schema);
            format!("REVOKE {} ON {objects} FROM {}{cascade}", group.privileges, self.grantee)
        };
        let revokes = groups.iter().map(revoke).collect::<Vec<_>>().join("; ");
        let restores: BTreeSet<_> =
            self.grants.iter().filter_map(Grant::restoring_statement).collect();
        if restores.is_empty() {
            return format!("{revokes};");
        }
        // Without the transaction, producers and relays would fail between the statements.
        format!("BEGIN; {revokes}; {}; COMMIT;", Vec::from_iter(restores).join("; "))
    }
}

impl SamePrivileges<'_> {
    /// Such as `SELECT, UPDATE ON message, dead_letter, message_status and 17 more`.
    fn summary(&self) -> String {
        let mut names: Vec<_> = self.objects.iter().map(|object| object.name.as_str()).collect();
        names.dedup();
        let n_more = names.len().saturating_sub(MAX_NAMED);
        names.truncate(MAX_NAMED);
        let more = if n_more > 0 { format!(" and {n_more} more") } else { String::new() };
        let kind = if self.objects[0].kind == "SCHEMA" { "SCHEMA " } else { "" };
        format!("{} ON {kind}{}{more}", self.privileges, names.join(", "))
    }

    /// Uses `ALL` only if the schema has no other object of that kind, which may be the
    /// application's.
    fn objects_in_sql(&self, schema: &Schema) -> String {
        let Grant { kind, n_of_kind, .. } = self.objects[0];
        if *n_of_kind > 1 && i64::try_from(self.objects.len()) == Ok(*n_of_kind) {
            return format!("ALL {kind}S IN SCHEMA {}", schema.quoted());
        }
        let names: Vec<_> = self.objects.iter().map(|object| object.sql_name.as_str()).collect();
        format!("{kind} {}", names.join(", "))
    }
}

/// The privileges of one object's grants, such as `SELECT (headers, payload), DELETE`.
fn privileges(grants: &[&Grant]) -> String {
    let by_privilege = group_by(grants, |grant| grant.privilege.clone());
    let texts = by_privilege.into_iter().map(|(privilege, grants)| {
        let columns: Option<BTreeSet<_>> =
            grants.iter().map(|grant| grant.sql_column.as_deref()).collect();
        match columns {
            Some(columns) => format!("{privilege} ({})", Vec::from_iter(columns).join(", ")),
            None => privilege,
        }
    });
    texts.collect::<Vec<_>>().join(", ")
}

/// Groups the items in the order in which their keys first appear.
fn group_by<T, K: PartialEq>(
    items: impl IntoIterator<Item = T>,
    key_of: impl Fn(&T) -> K,
) -> Vec<(K, Vec<T>)> {
    let mut groups: Vec<(K, Vec<T>)> = Vec::new();
    for item in items {
        let key = key_of(&item);
        match groups.iter_mut().find(|(known, _)| *known == key) {
            Some((_, members)) => members.push(item),
            None => groups.push((key, vec![item])),
        }
    }
    groups
}
