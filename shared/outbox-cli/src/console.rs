//! `outbox ui`: serves the pages in this crate's folder `ui` to a browser on this machine.
//!
//! The pages post requests, in the admin function's JSON, to `/command`, and a
//! [`Backend`](crate::backend::Backend) runs them. GET only serves files.

mod access;
mod files;
mod outboxes;
mod routes;
mod survey;

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use outbox_ops::Failure;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{LocalSet, spawn_local};

use self::access::ConsoleAccess;
use self::outboxes::Outboxes;
use self::routes::Console;
use self::survey::Survey;
use crate::args;
use crate::exit::Exit;

pub(crate) async fn run(args: args::UiArgs, via: Option<&str>) -> Result<Exit, Failure> {
    let outboxes = Box::pin(Outboxes::open(via)).await?;
    let cannot_listen = |error: io::Error| {
        let is_foreign = error.kind() == ErrorKind::AddrNotAvailable;
        let advice = if is_foreign { "check --bind" } else { "try --port 0" };
        Failure::usage(format!("cannot listen on port {}: {error}; {advice}", args.port))
    };
    let listener = TcpListener::bind((args.bind, args.port)).await.map_err(cannot_listen)?;
    let access = ConsoleAccess::new(listener.local_addr().map_err(cannot_listen)?.port());
    access.print_link(&format!("Console for {}. Ctrl-C stops it.", outboxes.name()));
    let console = Rc::new(Console { args, access, outboxes, survey: Survey::default() });
    let accept = async {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => drop(spawn_local(serve(Rc::clone(&console), stream))),
                // Out of file descriptors, until idle connections time out.
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    };
    LocalSet::new().run_until(accept).await
}

async fn serve(console: Rc<Console>, stream: TcpStream) {
    let service = service_fn(|received: hyper::Request<_>| async {
        let (head, body) = received.into_parts();
        Ok::<_, Infallible>(routes::respond(&console, head, body).await)
    });
    // An error here means that the browser has gone away.
    _ = http1::Builder::new()
        .timer(TokioTimer::new())
        .serve_connection(TokioIo::new(stream), service)
        .await;
}
