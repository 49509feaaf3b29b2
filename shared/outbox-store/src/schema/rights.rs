//! Rights: what each role of the outbox may do.
//!
//! `sql/schema/grants.sql` decides, and `make schema` saves the result in `rights/granted.rs`.
//! `outbox doctor` and `outbox status` compare the database with that, and `outbox migrate` grants
//! what is missing (`repair.rs`). In which outbox a login may use its role is in `admission.rs`.

#[rustfmt::skip]
mod granted;

use macro_rules_attribute::derive;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::schema::name::Schema;
use crate::statement::{FromRow, Param, params};
use crate::store::Store;

/// What a login is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Login {
    /// Claims, publishes and marks.
    Relay,
    /// Deletes dispatched messages after their retention.
    Purge,
    /// Runs operators' commands.
    Admin,
    /// Enqueues.
    Producer,
    /// Receives each message once.
    Consumer,
}

/// A privilege, its table, view or function, and its columns. The empty text means all columns. A
/// function's right covers every overload.
pub type Right = (&'static str, &'static str, &'static str);

/// The part of the admin's rights that a purge uses. Locking a row before deleting it needs UPDATE
/// on some column.
const PURGE: &[Right] = &[
    ("EXECUTE", "schema_version", ""),
    ("EXECUTE", "serves_since", ""),
    ("EXECUTE", "check_schema", ""),
    ("EXECUTE", "installed_version", ""),
    ("SELECT", "identity_state", ""),
    ("SELECT", "message", ""),
    ("UPDATE", "message", "locked_until"),
    ("DELETE", "message", ""),
    ("SELECT", "replay", ""),
    ("EXECUTE", "record_run", ""),
    ("SELECT", "identity_history", ""),
    ("EXECUTE", "record_identity", ""),
    ("EXECUTE", "record_place", ""),
    ("EXECUTE", "record_purge", ""),
    ("EXECUTE", "record_archived", ""),
    ("SELECT", "archive_upload", ""),
    ("INSERT", "archive_upload", ""),
    ("DELETE", "archive_upload", ""),
];

/// The logins that the database has a role for.
pub(crate) const GROUPS: [Login; 4] =
    [Login::Relay, Login::Admin, Login::Producer, Login::Consumer];

/// Whether a new install gives PUBLIC this privilege on one of its objects.
pub(crate) fn is_open_to_everybody(privilege: &str, object: &str) -> bool {
    match privilege {
        "EXECUTE" => !granted::CLOSED.contains(&object),
        "SELECT" => object == "late_below",
        _ => false,
    }
}

impl Login {
    /// The rights that such a login needs, besides `USAGE` on the schema.
    pub const fn rights(self) -> &'static [Right] {
        match self {
            Self::Relay => granted::RELAY,
            Self::Purge => PURGE,
            Self::Admin => granted::ADMIN,
            Self::Producer => granted::PRODUCER,
            Self::Consumer => granted::CONSUMER,
        }
    }

    /// The role of the database that has those rights.
    pub const fn group(self) -> &'static str {
        match self {
            Self::Relay => "outbox_relay",
            Self::Purge | Self::Admin => "outbox_admin",
            Self::Producer => "outbox_producer",
            Self::Consumer => "outbox_consumer",
        }
    }

    /// Its name in lower case.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Relay => "relay",
            Self::Purge => "purge",
            Self::Admin => "admin",
            Self::Producer => "producer",
            Self::Consumer => "consumer",
        }
    }
}

/// A right that the login lacks.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
pub struct Lacking {
    /// The right as a GRANT names it: `SELECT ON outbox.message`.
    #[derive_args(column = "grant_text")]
    pub right: String,
    /// Whether the login is a member of the role that should have it.
    pub is_member: bool,
}

impl Lacking {
    /// Whether the outbox doesn't admit the login. No role cures that.
    pub fn is_admission(&self) -> bool {
        self.right.starts_with("USAGE ON SCHEMA ")
    }
}

pub(crate) const LACKING: &str = include_str!("lacking.sql");

/// The rights of some roles as `lacking.sql` takes them.
pub(crate) struct NeededRights<'a> {
    schema: &'a str,
    groups: Vec<&'static str>,
    privileges: Vec<&'static str>,
    objects: Vec<&'static str>,
    columns: Vec<&'static str>,
    closed: &'static [&'static str],
    of_login: bool,
}

impl<'a> NeededRights<'a> {
    /// What the roles of the database must have, and which functions must not be open to everybody.
    pub(crate) fn of_groups(schema: &'a Schema) -> Self {
        Self { closed: granted::CLOSED, of_login: false, ..Self::of_login(schema, &GROUPS) }
    }

    fn of_login(schema: &'a Schema, roles: &[Login]) -> Self {
        let rights = || roles.iter().flat_map(|role| role.rights());
        Self {
            schema: schema.name(),
            groups: roles.iter().flat_map(|role| vec![role.group(); role.rights().len()]).collect(),
            privileges: rights().map(|right| right.0).collect(),
            objects: rights().map(|right| right.1).collect(),
            columns: rights().map(|right| right.2).collect(),
            closed: &[],
            of_login: true,
        }
    }

    pub(crate) fn params(&self) -> Vec<Param<'_>> {
        let Self { schema, groups, privileges, objects, columns, closed, of_login } = self;
        Vec::from(params![*schema, *groups, *privileges, *objects, *columns, *closed, *of_login])
    }
}

impl Store {
    /// Lists the rights of that role which the login lacks. It reads only catalogs, so it also
    /// works without an outbox.
    pub async fn lacking(&self, role: Login) -> Result<Vec<Lacking>, Error> {
        let needed = NeededRights::of_login(&self.schema, &[role]);
        self.query((LACKING, &needed.params())).await
    }
}
