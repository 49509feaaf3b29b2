//! `outbox health`

use outbox_runtime::advice::Failure;
use serde_json::json;

use crate::args;
use crate::exit::Exit;
use crate::output::Output;

pub(crate) fn run(args: &args::HealthArgs, output: Output) -> Result<Exit, Failure> {
    let state = outbox_service::health::check(args.port)?;
    let healthy = if args.ready { state.is_ready() } else { state.is_alive() };
    output.show(&json!({ "healthy": healthy, "state": state.word() }), || state.sentence())?;
    Ok(if healthy { Exit::Ok } else { Exit::Problem })
}
