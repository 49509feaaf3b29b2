//! Rights on the database and the schema, for a login that migrates but is no superuser, such as
//! the master of RDS.

use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Row};

use crate::error::Error;
use crate::schema::name::Schema;
use crate::schema::script::roles_sql;

/// A right that a migration needs or gives.
#[derive(Clone, Copy, Debug)]
pub enum Access<'a> {
    /// This session may create that schema, unless it exists.
    CreateSchema(&'a Schema),
    /// That login may connect to this session's database.
    LoginConnects(&'a str),
    /// This session's login may connect to that database.
    ConnectTo(&'a str),
    /// That login may use the outbox in that schema.
    LoginUses(&'a str, &'a Schema),
}

/// What it took to get an [`Access`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessStep {
    /// The right was there.
    Nothing,
    /// This SQL grants it.
    Run(String),
    /// This session can't grant it. The text has the statement, and who must run it.
    Refused(String),
}

/// Grants the right if it is missing. A `dry_run` only returns the step.
pub async fn ensure_access(
    client: &Client,
    access: Access<'_>,
    dry_run: bool,
) -> Result<AccessStep, Error> {
    let Some(facts) = missing_right(client, access).await? else {
        return Ok(AccessStep::Nothing);
    };
    if dry_run {
        return Ok(AccessStep::Run(grant(&facts)));
    }
    let sql = with_right_to_grant(&grant(&facts), &facts);
    match client.batch_execute(&sql).await {
        Ok(()) => Ok(AccessStep::Run(sql)),
        Err(error) if is_refusal(&error) => Ok(AccessStep::Refused(refusal(&facts))),
        Err(error) => Err(error.into()),
    }
}

/// The row of `database_right.sql` or `schema_right.sql`, if the right is missing.
pub(super) async fn missing_right(
    client: &Client,
    access: Access<'_>,
) -> Result<Option<Row>, Error> {
    let on_database = async |right: &str, login: Option<&str>, database: Option<&str>| {
        client.query_one(include_str!("database_right.sql"), &[&right, &login, &database]).await
    };
    let facts = match access {
        Access::CreateSchema(schema) if exists(client, schema).await? => return Ok(None),
        Access::CreateSchema(_) => on_database("CREATE", None, None).await?,
        Access::LoginConnects(login) => on_database("CONNECT", Some(login), None).await?,
        Access::ConnectTo(database) => on_database("CONNECT", None, Some(database)).await?,
        Access::LoginUses(login, schema) => {
            client.query_one(include_str!("schema_right.sql"), &[&login, &schema.name()]).await?
        }
    };
    Ok(Some(facts).filter(|facts| !facts.get::<_, bool>("has_right")))
}

fn grant(facts: &Row) -> String {
    grant_to(facts, facts.get("login"))
}

pub(super) fn grant_to(facts: &Row, login: &str) -> String {
    let [right, kind, object]: [&str; 3] = ["right", "kind", "object"].map(|it| facts.get(it));
    format!("GRANT {right} ON {} {object} TO {login}", kind.to_uppercase())
}

pub(super) fn refusal(facts: &Row) -> String {
    let [right, login, kind, object, owner]: [&str; 5] =
        ["right", "login", "kind", "object", "owner"].map(|it| facts.get(it));
    format!(
        "the login {login} lacks {right} on the {kind} {object}, and the migration may not grant \
         it. As the {kind}'s owner {owner}, run: {}",
        grant(facts)
    )
}

/// Without the right to grant, `GRANT` only warns. So it then runs as the object's owner. A
/// master may join the roles that it has created, and leaves again in the same transaction. No
/// other session ever sees it as a member.
fn with_right_to_grant(grant: &str, facts: &Row) -> String {
    let [owner, login, role]: [&str; 3] =
        ["owner", "session_login", "session_role"].map(|it| facts.get(it));
    let as_owner = format!("SET LOCAL ROLE {owner}; {grant}; SET LOCAL ROLE {role}");
    if facts.get("may_grant") {
        grant.to_owned()
    } else if facts.get("may_become_owner") {
        as_owner
    } else {
        format!("GRANT {owner} TO {login}; {as_owner}; REVOKE {owner} FROM {login}")
    }
}

/// The second code says that the owner is a member of this login, which therefore can't join it.
fn is_refusal(error: &tokio_postgres::Error) -> bool {
    let codes = [SqlState::INSUFFICIENT_PRIVILEGE, SqlState::INVALID_GRANT_OPERATION];
    error.code().is_some_and(|code| codes.contains(code))
}

async fn exists(client: &Client, schema: &Schema) -> Result<bool, Error> {
    let sql = "SELECT to_regnamespace($1) IS NOT NULL";
    Ok(client.query_one(sql, &[&schema.quoted()]).await?.get(0))
}

/// Makes this session act as the schema's owner until `RESET ROLE`, if that is another role and
/// this login may. Returns that role.
pub async fn become_owner(client: &Client, schema: &Schema) -> Result<Option<String>, Error> {
    let facts = client.query_one(include_str!("owner.sql"), &[&schema.name()]).await?;
    if !facts.get::<_, bool>("lacks_owner") || facts.get("is_superuser") {
        return Ok(None);
    }

    let [owner, login]: [&str; 2] = ["owner", "session_login"].map(|it| facts.get(it));
    // As above, the membership ends before the transaction does. A session keeps its role, but a
    // parallel worker may check it again.
    let switch = if facts.get("may_become_owner") {
        format!("SET ROLE {owner}")
    } else {
        format!(
            "GRANT {owner} TO {login}; SET ROLE {owner}; SET LOCAL ROLE NONE; \
             REVOKE {owner} FROM {login}; SET max_parallel_workers = 0"
        )
    };

    let switched = async {
        // The owner may not be allowed to create them.
        client.batch_execute(roles_sql()).await?;
        client.batch_execute(&switch).await
    };
    match switched.await {
        Ok(()) => Ok(Some(owner.to_owned())),
        Err(error) if is_refusal(&error) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// After a migration was forbidden, names what this session lacks, the statement that gives it, and
/// who must run that.
pub async fn missing_access(client: &Client, schema: &Schema) -> Result<Option<String>, Error> {
    let facts = client.query_one(include_str!("owner.sql"), &[&schema.name()]).await?;
    let login: &str = facts.get("login");
    if facts.get("lacks_owner") {
        let owner: &str = facts.get("owner");
        let cause = format!("the schema {} belongs to {owner}, not to {login}", schema.quoted());
        let mut cure = format!("Migrate with the login of {owner}");
        if facts.get("may_join_owner") {
            let grantor = who_may_grant(client, facts.get("owner_name")).await?;
            cure = format!("{cure}. Or, as {grantor}, run: GRANT {owner} TO {login}");
        }
        return Ok(Some(format!("{cause}. {cure}")));
    }
    let cure = format!("as a superuser, run: ALTER ROLE {login} CREATEROLE");
    Ok(facts.get::<_, bool>("lacks_createrole").then_some(cure))
}

/// Names the logins that may grant this role, as in "master or a superuser".
pub async fn who_may_grant(client: &Client, role: &str) -> Result<String, Error> {
    let rows = client.query(include_str!("grantors.sql"), &[&role]).await?;
    let logins = rows.iter().map(|row| row.get("login"));
    Ok(logins.chain(["a superuser"]).collect::<Vec<&str>>().join(" or "))
}
