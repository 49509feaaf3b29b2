//! Reads the input in its own thread, so that no transaction and no signal waits for a slow pipe.

use std::io::{self, BufReader, BufWriter, Seek, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{env, mem, thread};

use indicatif::{ProgressBar, ProgressStyle};
use outbox_ops::Failure;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::chunks::{Chunk, Chunks, lock};
use super::reader::{BadLine, FileReader};
use super::source::{self, InputFile};
use crate::args::EnqueueArgs;

/// How long a line from a pipe waits for more lines to share its transaction.
const PIPE_WAIT: Duration = Duration::from_millis(250);

/// The longest line from a pipe, because it is kept on disk until it ends.
const MAX_SPOOLED_BYTES: u64 = 1 << 30;

/// A chunk, or `None` at the end of the input. A closed channel means that the reader has crashed.
type NextChunk = Result<Option<Chunk>, Failure>;

pub(super) struct Feed {
    chunks: mpsc::Receiver<NextChunk>,
    /// The complete lines that the reader holds. `None` for a file, which never makes it wait.
    lines: Option<Arc<Mutex<Chunk>>>,
    /// Whether the last chunk was taken early, because the input is slow.
    pub(super) is_slow: bool,
}

impl Feed {
    pub(super) async fn open(args: EnqueueArgs, progress: ProgressBar) -> Result<Self, Failure> {
        // One waiting chunk is enough to keep the reader and the database busy.
        let (sender, chunks) = mpsc::channel(1);
        let (opened, on_open) = oneshot::channel();
        thread::spawn(move || match source::open(&args.file, &progress) {
            Err(failure) => _ = opened.send(Err(failure)),
            Ok(InputFile { text, n_bytes }) => {
                show_size(&progress, n_bytes);
                let is_pipe = n_bytes.is_none();
                let lines = Arc::default();
                _ = opened.send(Ok(is_pipe.then(|| Arc::clone(&lines))));
                let reader = FileReader::new(text, args.from_line, args.keep_backslashes);
                let chunks = Chunks::new(reader, lines);
                let send =
                    |chunk| sender.blocking_send(Ok(Some(chunk))).map_err(|_| reader_stopped());
                let end = if is_pipe { send_pipe(chunks, send) } else { send_file(chunks, send) };
                _ = sender.blocking_send(end.map(|()| None));
            }
        });
        let lines = on_open.await.map_err(|_| reader_stopped())??;
        Ok(Self { chunks, lines, is_slow: false })
    }

    /// Whether the input is a regular file, and so one transaction.
    pub(super) fn is_file(&self) -> bool {
        self.lines.is_none()
    }

    /// The first chunk of the next transaction, or `None` at the end of the input.
    pub(super) async fn first(&mut self) -> NextChunk {
        self.is_slow = false;
        let Some(lines) = self.lines.clone() else { return self.receive().await };
        loop {
            if let Ok(delivery) = timeout(PIPE_WAIT, self.receive()).await {
                return delivery;
            }
            // The reader sends a chunk before it adds later lines. So under the lock, an empty
            // channel means that these come next.
            let mut lines = lock(&lines);
            if self.chunks.is_empty() && !lines.messages.is_empty() {
                self.is_slow = true;
                return Ok(Some(mem::take(&mut *lines)));
            }
        }
    }

    /// The next chunk of an unfinished transaction. It comes from disk, so it doesn't wait for a
    /// pipe.
    pub(super) async fn more(&mut self) -> Result<Chunk, Failure> {
        self.receive().await?.ok_or_else(reader_stopped)
    }

    async fn receive(&mut self) -> NextChunk {
        self.chunks.recv().await.ok_or_else(reader_stopped)?
    }
}

fn reader_stopped() -> Failure {
    Failure::problem("reading the file stopped unexpectedly")
}

/// The bar shows on a terminal only.
fn show_size(progress: &ProgressBar, n_bytes: Option<u64>) {
    let template = match n_bytes {
        Some(_) => "{bar:32} {bytes}/{total_bytes}  {msg}  {eta} left",
        None => "{spinner} {bytes}  {msg}",
    };
    progress.set_style(ProgressStyle::with_template(template).expect("both are well formed"));
    n_bytes.inspect(|&n_bytes| progress.set_length(n_bytes));
}

/// Sends all chunks as one transaction. It reads one ahead, to know which is the last.
fn send_file(
    mut chunks: impl Iterator<Item = Result<Chunk, BadLine>>,
    send: impl Fn(Chunk) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut last = chunks.next().ok_or_else(reader_stopped)??;
    while let Some(chunk) = chunks.next().transpose()? {
        if chunk.messages.is_empty() {
            last.lines_read = chunk.lines_read;
        } else {
            send(Chunk { ends_transaction: false, ..mem::replace(&mut last, chunk) })?;
        }
    }
    send(Chunk { ends_transaction: true, ..last })
}

fn send_pipe(
    mut chunks: impl Iterator<Item = Result<Chunk, BadLine>>,
    send: impl Fn(Chunk) -> Result<(), Failure>,
) -> Result<(), Failure> {
    while let Some(chunk) = chunks.next().transpose()? {
        if chunk.ends_transaction {
            send(chunk)?;
        } else {
            spool(chunk, &mut chunks)?.try_for_each(|chunk| send(chunk?))?;
        }
    }
    Ok(())
}

/// Collects the chunks of a long line in a temporary file, and returns them once the line has
/// ended.
fn spool(
    mut chunk: Chunk,
    rest: &mut impl Iterator<Item = Result<Chunk, BadLine>>,
) -> Result<impl Iterator<Item = Result<Chunk, Failure>>, Failure> {
    let line = chunk.messages.first().map_or(0, |(line, _)| *line);
    let refuse = move |cause: String| {
        let problem = format!("{cause}; write one message per line, or use a file, not a pipe");
        Failure::from(BadLine { line, problem })
    };
    let failed = move |error: io::Error| {
        refuse(format!("cannot keep this long line in {}: {error}", env::temp_dir().display()))
    };

    // The file has no name, so no payload stays behind however the program ends.
    let mut file = BufWriter::new(tempfile::tempfile().map_err(failed)?);
    let mut n_bytes = 0;
    loop {
        n_bytes += chunk.n_bytes;
        if n_bytes > MAX_SPOOLED_BYTES {
            return Err(refuse(format!("it is longer than {} GiB", MAX_SPOOLED_BYTES >> 30)));
        }
        serde_json::to_writer(&mut file, &chunk).map_err(|error| failed(error.into()))?;
        if chunk.ends_transaction {
            break;
        }
        chunk = rest.next().ok_or_else(reader_stopped)??;
    }

    file.flush().and_then(|()| file.rewind()).map_err(failed)?;
    let chunks = serde_json::Deserializer::from_reader(BufReader::new(file.into_parts().0));
    Ok(chunks.into_iter().map(move |chunk| chunk.map_err(|error| failed(error.into()))))
}

impl From<BadLine> for Failure {
    fn from(BadLine { line, problem }: BadLine) -> Self {
        Self::problem(format!("line {line}: {problem}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reader_that_crashes_is_not_taken_for_the_end_of_the_input() {
        for lines in [None, Some(Arc::default())] {
            let (_, chunks) = mpsc::channel(1);
            let failure = Feed { chunks, lines, is_slow: false }.first().await.unwrap_err();
            assert!(failure.message.contains("stopped unexpectedly"));
        }
    }
}
