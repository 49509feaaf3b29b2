//! `outbox status`

mod lines;
pub(crate) mod screen;
mod verdict;

use outbox_ops::{Failure, Request, Status, StatusOptions};

use crate::args;
use crate::backend::Backend;
use crate::colour::Colour;
use crate::exit::Exit;
use crate::output::Output;

pub(crate) async fn run(
    args: &args::Status,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let options = StatusOptions { oldest_due_limit: args.oldest_due_limit };
    let status: Status = Backend::open(via).await?.send(Request::Status(options)).await?;
    let lines = lines::of(&status);
    output.show_list(&status, &lines, || screen::text(&status, Colour::for_stdout()))?;
    Ok(if status.healthy { Exit::Ok } else { Exit::Problem })
}
