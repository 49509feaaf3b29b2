//! `outbox migrate --check --for-deploy`: what would stop the admin function's migration, if it
//! used this login.
//!
//! The deploy command runs it before it creates anything. Pending migrations are no obstacle.

use outbox_ops::{Failure, Migrated};
use outbox_runtime::connect_directly;
use outbox_runtime::settings::SourceRole;
use outbox_store::{
    Client, Error, Login, Schema, is_schema_newer, obstacle_to_admit, obstacle_to_grant,
    obstacles_to_new_logins, obstacles_to_schema,
};
use serde_json::json;

use crate::args::DeployCheck;
use crate::context::Context;
use crate::exit::Exit;
use crate::output::Output;

pub(super) async fn run(args: &DeployCheck, output: Output) -> Result<Exit, Failure> {
    let context = Context { role: None, ..Context::open(SourceRole::Owner).await? };
    let mut client = connect_directly(&context.settings.database).await?;
    let found = obstacles(&mut client, &context.schema, args).await;
    let found = found.map_err(|error| context.failure(error))?;
    output.show(&json!({ "obstacles": found }), || found.join("\n"))?;
    Ok(if found.is_empty() { Exit::Ok } else { Exit::Problem })
}

async fn obstacles(
    client: &mut Client,
    schema: &Schema,
    args: &DeployCheck,
) -> Result<Vec<String>, Error> {
    let mut found = match check(client, schema).await {
        Ok(None) => Vec::new(),
        Ok(Some(Migrated::Checked { unrepaired, .. })) if !unrepaired.is_empty() => unrepaired,
        Err(error) if !error.is_forbidden() => return Err(error),
        // A master that may not even read the schema may still act as its owner.
        _ => obstacles_to_schema(client, schema).await?,
    };
    if args.new_logins {
        found.extend(obstacles_to_new_logins(client, schema).await?);
    }
    for (names, role) in [(&args.producer, Login::Producer), (&args.consumer, Login::Consumer)] {
        for name in names {
            found.extend(obstacle_to_grant(client, name, role).await?);
            found.extend(obstacle_to_admit(client, name, schema).await?);
        }
    }
    Ok(found)
}

/// `None` if a deploy would leave the schema as it is.
async fn check(client: &mut Client, schema: &Schema) -> Result<Option<Migrated>, Error> {
    if is_schema_newer(client, schema).await? {
        return Ok(None);
    }
    let mut command = outbox_ops::Migrate::default();
    command.check = true;
    Ok(Some(command.execute(client, schema).await?).filter(|checked| !checked.is_ready()))
}
