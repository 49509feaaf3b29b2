//! Predicts from the catalog which steps of a deploy's migration would be denied. It only reads.

use tokio_postgres::{Client, Row};

use super::access::{Access, grant_to, missing_access, missing_right, refusal, who_may_grant};
use super::{IfMissing, LoginStep, ensure_login};
use crate::error::Error;
use crate::schema::name::Schema;
use crate::schema::rights::Login;

/// Stands for a login that doesn't exist yet, and so has only the rights of PUBLIC.
const NEW_LOGIN: &str = "public";

/// What would stop this session from installing or upgrading the schema, each with its cure.
pub async fn obstacles_to_schema(client: &Client, schema: &Schema) -> Result<Vec<String>, Error> {
    let mut obstacles = Vec::new();
    if let Some(facts) = ungrantable(client, Access::CreateSchema(schema)).await? {
        obstacles.push(refusal(&facts));
    }
    let facts = client.query_one(include_str!("owner.sql"), &[&schema.name()]).await?;
    let lacks_owner = facts.get("lacks_owner")
        && (facts.get("is_superuser") || !may_act_as_owner(client, &facts).await?);
    if lacks_owner {
        obstacles.extend(missing_access(client, schema).await?);
    } else if facts.get("lacks_createrole") {
        obstacles.push(lacks_createrole(facts.get("login"), "the outbox's roles"));
    }
    Ok(obstacles)
}

/// What would stop this session from creating the functions' logins.
pub async fn obstacles_to_new_logins(
    client: &Client,
    schema: &Schema,
) -> Result<Vec<String>, Error> {
    let mut obstacles = Vec::new();
    for role in [Login::Relay, Login::Admin].map(Login::group) {
        let facts = role_right(client, role).await?;
        let login: &str = facts.get("login");
        if !facts.get::<_, bool>("may_create_roles") {
            obstacles.push(lacks_createrole(login, "the functions' logins"));
            break;
        }
        if !facts.get::<_, bool>("may_grant") {
            let grantor = who_may_grant(client, role).await?;
            obstacles.push(format!(
                "the login {login} may not grant {role}. As {grantor}, run: GRANT {role} TO {login} \
                 WITH ADMIN OPTION"
            ));
        }
    }

    for (access, what) in [
        (Access::LoginConnects(NEW_LOGIN), "connect"),
        (Access::LoginUses(NEW_LOGIN, schema), "use the outbox"),
    ] {
        if let Some(facts) = ungrantable(client, access).await? {
            let [login, kind, owner]: [&str; 3] =
                ["session_login", "kind", "owner"].map(|it| facts.get(it));
            obstacles.push(format!(
                "the login {login} may not let new logins {what}. As the {kind}'s owner {owner}, \
                 run: {} WITH GRANT OPTION",
                grant_to(&facts, login)
            ));
        }
    }
    Ok(obstacles)
}

/// What would stop this session from admitting an application's login to the outbox.
pub async fn obstacle_to_admit(
    client: &Client,
    name: &str,
    schema: &Schema,
) -> Result<Option<String>, Error> {
    Ok(ungrantable(client, Access::LoginUses(name, schema)).await?.as_ref().map(refusal))
}

/// What would stop this session from giving an application's login its role.
pub async fn obstacle_to_grant(
    client: &Client,
    name: &str,
    role: Login,
) -> Result<Option<String>, Error> {
    Ok(match ensure_login(client, name, role, IfMissing::Report, true).await? {
        LoginStep::Missing => {
            Some(format!("the login {name} does not exist. Create it, or correct its name"))
        }
        LoginStep::Run(sql)
            if !role_right(client, role.group()).await?.get::<_, bool>("may_grant") =>
        {
            let grantor = who_may_grant(client, role.group()).await?;
            Some(format!("the migration may not set up the login {name}. As {grantor}, run: {sql}"))
        }
        _ => None,
    })
}

fn lacks_createrole(login: &str, wanted: &str) -> String {
    format!(
        "the login {login} may not create {wanted}. As a superuser, run: ALTER ROLE {login} \
         CREATEROLE"
    )
}

/// The facts of a right that is missing, and that this session can't grant.
async fn ungrantable(client: &Client, access: Access<'_>) -> Result<Option<Row>, Error> {
    let Some(facts) = missing_right(client, access).await? else { return Ok(None) };
    let may_grant = facts.get("may_grant") || may_act_as_owner(client, &facts).await?;
    Ok((!may_grant).then_some(facts))
}

async fn may_act_as_owner(client: &Client, facts: &Row) -> Result<bool, Error> {
    let owner = role_right(client, facts.get("owner_name")).await?;
    let may_join = owner.get("may_grant") && !owner.get::<_, bool>("is_member_of_login");
    Ok(facts.get("may_become_owner") || may_join)
}

async fn role_right(client: &Client, role: &str) -> Result<Row, Error> {
    Ok(client.query_one(include_str!("role_right.sql"), &[&role]).await?)
}
