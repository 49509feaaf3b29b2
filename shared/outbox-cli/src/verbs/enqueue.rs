//! `outbox enqueue`: writes a file of messages in one transaction, or a pipe's as they arrive.
//!
//! `source` opens the file, `reader` parses it, and `chunks` divides it. `feed` runs those three in
//! a thread, and `transaction` writes what they deliver.

mod chunks;
mod cursor;
mod feed;
mod given;
mod reader;
mod source;
mod transaction;

use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use outbox_ops::Failure;
use outbox_runtime::connect;
use outbox_runtime::settings::SourceRole;
use outbox_store::Producer;
use serde::Serialize;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::args::{EnqueueArgs, Form};
use crate::context::Context;
use crate::exit::Exit;
use crate::output::{Output, messages};
use crate::signals::stop_at_any_signal;
use crate::source::chosen;
use crate::wake::{wake_relay, warn};

use feed::Feed;
use transaction::Writer;

/// How long the last wake may delay the report after a signal.
const WAKE_WAIT: Duration = Duration::from_secs(2);

/// What is committed so far.
#[derive(Clone, Debug, Default, Serialize)]
struct Enqueued {
    #[serde(rename = "enqueued")]
    n_messages: u64,
    /// Messages that were there already, by message id and destination.
    #[serde(rename = "already_there", skip_serializing_if = "is_none")]
    n_there: u64,
    /// The last line that is committed or was skipped; 0 if there is none.
    last_line: u64,
    /// After a failure, the value for `--from-line`. It is unknown while a commit is in doubt.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_line: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    in_doubt: Option<InDoubt>,
}

/// A transaction whose commit got no answer.
#[derive(Clone, Debug, Serialize)]
struct InDoubt {
    last_line: u64,
    /// Its id, for `pg_xact_status`.
    transaction: String,
}

pub(crate) async fn run(args: EnqueueArgs, output: Output) -> Result<Exit, Failure> {
    let stop = stop_at_any_signal()?;
    let context =
        Context { role: Some("outbox_producer"), ..Context::open(SourceRole::Producer).await? };
    let progress = ProgressBar::new_spinner();
    let producer = Producer::new(&context.schema);
    let writer = Writer { context: &context, producer, progress: &progress, stop: &stop };
    let from_line = args.from_line;
    let mut enqueued = Enqueued { last_line: from_line - 1, ..Enqueued::default() };

    let feed = stop.run_until_cancelled(Feed::open(args, progress.clone())).await.transpose()?;
    let started = Instant::now();
    let is_file = feed.as_ref().is_some_and(Feed::is_file);
    let end = match feed {
        Some(feed) => enqueue(&writer, feed, &mut enqueued).await,
        None => Err(stopped()),
    };
    progress.finish_and_clear();
    if enqueued.n_messages > 0 || enqueued.in_doubt.is_some() {
        warn(wake_unless_stopped(&stop).await.as_deref());
    }
    if let Err(failure) = end {
        enqueued.next_line = enqueued.in_doubt.is_none().then_some(enqueued.last_line + 1);
        if output.0 != Form::Table {
            // The failure matters more than a closed standard output.
            _ = output.show(&enqueued, String::new);
        }
        return Err(failure.and(&enqueued.how_to_go_on(is_file)));
    }
    // A pipe that was stopped after its last line names the line after it, so that start is valid.
    let last_start = if is_file { enqueued.last_line.max(1) } else { enqueued.last_line + 1 };
    if from_line > last_start {
        return Err(Failure::usage(format!(
            "--from-line {from_line} is past the end of the input, which is line {}: nothing was \
             enqueued",
            enqueued.last_line
        )));
    }
    output.show(&enqueued, || {
        let seconds = started.elapsed().as_secs_f64();
        let there = match enqueued.n_there {
            0 => String::new(),
            n_there => format!("; already there: {}", messages(n_there)),
        };
        format!("enqueued {} in {seconds:.1} s{there}", messages(enqueued.n_messages))
    })?;
    Ok(Exit::Ok)
}

/// Writes transaction after transaction, and keeps `enqueued` up to date for the case of a failure.
async fn enqueue(
    writer: &Writer<'_>,
    mut feed: Feed,
    enqueued: &mut Enqueued,
) -> Result<(), Failure> {
    let Writer { context, stop, .. } = *writer;
    let open = async || {
        context.store()?.check_version().await.map_err(|error| context.failure(error))?;
        Ok(connect(&context.settings.database).await?)
    };
    let mut client = unless_stopped(stop, open()).await?;

    let mut can_wake = true;
    while let Some(chunk) = unless_stopped(stop, feed.first()).await? {
        if chunk.messages.is_empty() {
            enqueued.last_line = chunk.lines_read;
            continue;
        }

        // The server may close a connection that waits long for a pipe.
        if client.is_closed() {
            client = unless_stopped(stop, open()).await?;
        }
        writer.write(&mut client, chunk, &mut feed, enqueued).await?;

        // A slow pipe may never end, so its messages can't wait for the last wake.
        if feed.is_slow
            && can_wake
            && let Some(warning) = stop.run_until_cancelled(wake_relay(chosen())).await.flatten()
        {
            writer.warn(&warning);
            can_wake = false;
        }
    }
    Ok(())
}

async fn unless_stopped<T>(
    stop: &CancellationToken,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    stop.run_until_cancelled(work).await.unwrap_or_else(|| Err(stopped()))
}

fn stopped() -> Failure {
    Failure::problem("stopped by a signal")
}

async fn wake_unless_stopped(stop: &CancellationToken) -> Option<String> {
    tokio::select! {
        warning = wake_relay(chosen()) => warning,
        () = async { stop.cancelled().await; sleep(WAKE_WAIT).await } => None,
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes the field as it is")]
fn is_none(count: &u64) -> bool {
    *count == 0
}

impl Enqueued {
    /// What is in the outbox after a failure, and what to do about the rest.
    fn how_to_go_on(&self, is_file: bool) -> String {
        let last_line = self.last_line;
        let next = last_line + 1;
        if let Some(InDoubt { last_line: last, transaction }) = &self.in_doubt {
            let ways = if is_file {
                "the whole file is enqueued; if aborted, run the same command again".to_owned()
            } else {
                format!(
                    "continue with --from-line {}; if aborted, with --from-line {next}",
                    last + 1
                )
            };
            return format!(
                "the commit of lines {next} to {last} got no answer. Run SELECT \
                 pg_xact_status('{transaction}') in the database: if it says committed, {ways}"
            );
        }
        match (self.n_messages + self.n_there, last_line) {
            (0, 0) => "nothing was enqueued".to_owned(),
            (0, _) => format!("nothing was enqueued: continue with --from-line {next}"),
            _ => format!("lines up to {last_line} are committed: continue with --from-line {next}"),
        }
    }

    /// `20000 messages, 8000 a second`.
    fn with_rate(&self, elapsed: Duration) -> String {
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX).max(1);
        let rate = (self.n_messages + self.n_there).saturating_mul(1_000) / elapsed_ms;
        format!("{}, {rate} a second", messages(self.n_messages + self.n_there))
    }
}
