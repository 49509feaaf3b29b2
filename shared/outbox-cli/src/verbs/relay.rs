//! `outbox relay`. The service itself is the crate `outbox-service`.

mod drain;

use outbox_runtime::Program;
use outbox_runtime::advice::Failure;
use outbox_runtime::settings::SourceRole;
use outbox_service::Service;
use tracing::level_filters::LevelFilter;

use crate::args::RelayArgs;
use crate::context::{Context, process_name};
use crate::exit::Exit;
use crate::output::Output;
use crate::signals::stop_at_signal;
use crate::source::chosen;

pub(crate) async fn run(args: &RelayArgs, output: Output) -> Result<Exit, Failure> {
    let level = if args.until_drained { LevelFilter::ERROR } else { LevelFilter::INFO };
    let mut context = Context::new(Program::Relay, level)?;
    let stop = stop_at_signal()?;
    if args.until_drained || chosen().is_some() {
        context = context.on_one_outbox(SourceRole::Relay).await?;
    }
    let service = Service {
        settings: &context.settings,
        source: context.source.as_ref(),
        listed: context.listed.clone(),
        name: process_name(),
        health_port: args.health_port,
        listen: args.listen,
    };
    match (args.until_drained, context.settings.relay.enabled) {
        (true, true) => drain::drain(&context, &stop, output).await,
        (true, false) => Err(Failure::problem("nothing is sent, because OUTBOX_ENABLED is false")),
        (false, _) => Box::pin(service.run(&stop)).await.map(|()| Exit::Ok),
    }
}
