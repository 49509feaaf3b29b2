//! Writes one transaction, and finds out whether it is committed even when a signal arrives.

use std::collections::HashSet;
use std::time::Duration;

use indicatif::ProgressBar;
use outbox_ops::{Failure, FailureKind};
use outbox_runtime::cancel_statement;
use outbox_store::{Client, Error, Producer, RawMessage, Transaction};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::chunks::Chunk;
use super::feed::Feed;
use super::{Enqueued, InDoubt, stopped};
use crate::context::Context;
use crate::output::plain;
use crate::wake::warn;

/// After a signal, a commit gets this long before it is cancelled, and as long again to answer.
const COMMIT_WAIT: Duration = Duration::from_secs(2);

pub(super) struct Writer<'a> {
    pub(super) context: &'a Context,
    pub(super) producer: Producer,
    pub(super) progress: &'a ProgressBar,
    pub(super) stop: &'a CancellationToken,
}

impl Writer<'_> {
    /// Writes the transaction that begins with this chunk. `enqueued` is right afterwards, also
    /// after a failure.
    pub(super) async fn write(
        &self,
        client: &mut Client,
        chunk: Chunk,
        feed: &mut Feed,
        enqueued: &mut Enqueued,
    ) -> Result<(), Failure> {
        let token = client.cancel_token();
        let cancel = || cancel_statement(&self.context.settings.database, &token);
        let mut after = enqueued.clone();
        let inserted = self.insert_all(client, chunk, feed, &mut after);
        let Some(inserted) = self.stop.run_until_cancelled(inserted).await else {
            // The server would go on waiting for a lock, and hold this transaction's locks
            // meanwhile.
            cancel().await;
            return Err(stopped());
        };
        let (transaction, id) = inserted?;

        let give_up = async {
            self.stop.cancelled().await;
            sleep(COMMIT_WAIT).await;
            cancel().await;
            sleep(COMMIT_WAIT).await;
        };
        enqueued.in_doubt = Some(InDoubt { last_line: after.last_line, transaction: id });
        let answer = tokio::select! {
            biased;
            answer = transaction.commit() => answer.map_err(Error::from),
            () = give_up => return Err(stopped()),
        };
        let Err(error) = answer else {
            *enqueued = after;
            return Ok(());
        };
        if error.has_rolled_back() {
            enqueued.in_doubt = None;
        }
        Err(if self.stop.is_cancelled() { stopped() } else { self.failed(error) })
    }

    /// Returns the open transaction and its id.
    async fn insert_all<'c>(
        &self,
        client: &'c mut Client,
        mut chunk: Chunk,
        feed: &mut Feed,
        after: &mut Enqueued,
    ) -> Result<(Transaction<'c>, String), Failure> {
        let transaction = client.transaction().await.map_err(|error| self.failed(error.into()))?;
        let has_more_chunks = !chunk.ends_transaction;
        loop {
            if has_more_chunks && feed.is_file() {
                self.refuse_commit_order(&transaction, &chunk).await?;
            } else {
                let messages = chunk.messages.iter().map(|(_, written)| &written.message);
                let locked = self.producer.lock_groups(&transaction, messages, has_more_chunks);
                locked.await.map_err(|error| self.failed(error))?;
            }
            self.insert(&transaction, &chunk, after).await?;
            self.progress.set_message(after.with_rate(self.progress.elapsed()));
            if chunk.ends_transaction {
                break;
            }
            chunk = feed.more().await?;
        }
        after.last_line = chunk.lines_read;
        let id = self.producer.transaction_id(&transaction).await;
        Ok((transaction, id.map_err(|error| self.failed(error))?))
    }

    /// With commit order, other producers would wait until the whole file is committed.
    async fn refuse_commit_order(
        &self,
        transaction: &Transaction<'_>,
        chunk: &Chunk,
    ) -> Result<(), Failure> {
        let messages = chunk.messages.iter().map(|(_, written)| &written.message);
        let found = self.producer.with_commit_order(transaction, messages).await;
        let found = found.map_err(|error| self.failed(error))?;
        let Some(destination) = found.first() else { return Ok(()) };
        Err(Failure::problem(format!(
            "{} has commit order, so a file of this size would block its producers until the end. \
             Pipe it instead, with one message on each line, which commits in parts: \
             cat FILE | outbox enqueue --file -",
            plain(destination)
        )))
    }

    async fn insert(
        &self,
        transaction: &Transaction<'_>,
        chunk: &Chunk,
        after: &mut Enqueued,
    ) -> Result<(), Failure> {
        let producer = &self.producer;
        let failed = |error| self.failed(error);
        chunk.warnings.iter().for_each(|warning| self.warn(warning));
        let messages = chunk.messages.iter().map(|(_, written)| &written.message);
        let before = producer.enqueued_before(transaction, messages).await;
        // A message that comes twice in the chunk is there the second time.
        let mut ids: HashSet<i64> = before.map_err(failed)?.into_iter().collect();
        let raw = chunk.messages.iter().map(|(_, written)| RawMessage {
            message: &written.message,
            headers: written.headers.as_deref(),
        });
        let raw: Vec<_> = raw.collect();
        let enqueued = match producer.enqueue_all(transaction, &raw).await {
            Ok(enqueued) => enqueued,
            Err(error) => return Err(self.refused(transaction, chunk, &raw, &error).await),
        };

        let mut times = Vec::new();
        for ((_, written), id) in chunk.messages.iter().zip(enqueued) {
            if ids.insert(id) {
                after.n_messages += 1;
                times.extend(written.created_at.as_deref().map(|time| (id, time)));
            } else {
                after.n_there += 1;
            }
        }
        producer.backdate(transaction, times).await.map_err(failed)
    }

    pub(super) fn warn(&self, warning: &str) {
        self.progress.suspend(|| warn(Some(warning)));
    }

    fn failed(&self, error: Error) -> Failure {
        self.context.failure(error)
    }

    /// Blames the line that the database refused, unless the database was not reached.
    async fn refused(
        &self,
        transaction: &Transaction<'_>,
        chunk: &Chunk,
        raw: &[RawMessage<'_>],
        error: &Error,
    ) -> Failure {
        let failure = self.context.store_failure(error);
        let (FailureKind::Problem, Some((first, _)), Some((last, _))) =
            (failure.kind(), chunk.messages.first(), chunk.messages.last())
        else {
            return failure;
        };
        // A conflict with an earlier part of the file is gone after the rollback.
        let (place, failure) = match self.producer.first_refused(transaction, raw).await {
            Some((index, error)) => {
                (format!("line {}", chunk.messages[index].0), self.context.store_failure(&error))
            }
            None => (format!("in lines {first} to {last}"), failure),
        };
        Failure::problem(format!("{place}: {}", failure.message))
    }
}
