//! `outbox --via`: the real program invokes the real admin function over Lambda's protocols.

use outbox_tests::{Ended, Function, LambdaAnswer, Process, Queue, ScriptedLambda, program};
use tokio::process::Command;

mod advice;
mod batches;
mod errors;
mod kept_target;
mod own_pause;
mod parity;
mod read_only;
mod receivers;
mod replay;
pub(crate) mod runbook;
mod save;
mod selection;
mod sources;

const MARK_ALL_DEAD: &str = "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused'";

/// An admin function on that database, and a Lambda API in front of it.
async fn admin(
    url: &str,
    settings: &[(&str, &str)],
    answers: &[LambdaAnswer],
) -> (Function, ScriptedLambda) {
    let mut command = program("admin");
    command
        .env("OUTBOX_DATABASE_URL", url)
        .env("AWS_ENDPOINT_URL", Queue::endpoint_url())
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .envs(settings.iter().copied());
    let function = Function::start(command).await;
    let lambda = ScriptedLambda::in_front_of(&function, answers);
    (function, lambda)
}

/// `outbox` without a database setting. Every AWS request goes to that API.
fn laptop(lambda: &ScriptedLambda, args: &str) -> Command {
    let mut command = program("outbox");
    command.args(args.split(' ')).envs([
        ("AWS_ENDPOINT_URL", lambda.url()),
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("USER", "ada"),
        ("HOSTNAME", "laptop"),
    ]);
    command
}

async fn run(command: Command) -> Ended {
    Process::start(command).ended().await
}

async fn via(lambda: &ScriptedLambda, args: &str) -> Ended {
    run(laptop(lambda, &format!("--via shop-admin {args}"))).await
}
