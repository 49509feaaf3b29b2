//! Divides the input into a pipe's transactions. Each ends with a line, so that `--from-line` can
//! continue after it. For a regular file, `feed` joins them into one.

use std::io::BufRead;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

use super::given::FileMessage;
use super::reader::{BadLine, FileItem, FileReader};

/// A transaction ends with the line that reaches this many messages, or [`CHUNK_BYTES`].
const TRANSACTION_MESSAGES: usize = 1_000;

/// A line with more messages or bytes than this gets its own transaction of several chunks. Any
/// other transaction is one chunk, so that its groups are known before it locks them.
const CHUNK_MESSAGES: usize = 2 * TRANSACTION_MESSAGES;
const CHUNK_BYTES: u64 = 4 << 20;

/// Messages that follow one another, all of one transaction. It is held in memory and sent at once.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Chunk {
    /// Each with the number of the line where it begins, from 1.
    pub(super) messages: Vec<(u64, FileMessage)>,
    pub(super) warnings: Vec<String>,
    /// Whether the transaction ends with this chunk.
    pub(super) ends_transaction: bool,
    /// Lines of the file up to the end of this chunk.
    pub(super) lines_read: u64,
    /// The size of its text.
    pub(super) n_bytes: u64,
}

/// The chunks of a file. After a bad line there are no more.
pub(super) struct Chunks<R> {
    reader: FileReader<R>,
    /// Complete lines that don't fill a transaction yet. Another thread may take them while this
    /// one waits for input.
    lines: Arc<Mutex<Chunk>>,
    /// The messages since the last line end.
    line: Chunk,
    /// Whether a part of the current line has been returned already.
    is_in_long_line: bool,
    /// How many bytes of the file belong to a chunk.
    n_counted: u64,
    is_over: bool,
}

/// A chunk is valid between any two statements, so a panic elsewhere does no harm.
pub(super) fn lock(lines: &Mutex<Chunk>) -> MutexGuard<'_, Chunk> {
    lines.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<R: BufRead> Chunks<R> {
    pub(super) fn new(reader: FileReader<R>, lines: Arc<Mutex<Chunk>>) -> Self {
        let line = Chunk::default();
        Self { reader, lines, line, is_in_long_line: false, n_counted: 0, is_over: false }
    }

    fn next_chunk(&mut self) -> Result<Chunk, BadLine> {
        loop {
            let chunk = match self.reader.next()? {
                FileItem::Message(line, written) => self.add(line, *written),
                FileItem::LineEnd => self.end_line(),
                FileItem::End => {
                    self.is_over = true;
                    self.end_line()
                }
            };
            if let Some(chunk) = chunk {
                return Ok(chunk);
            }
        }
    }

    /// Returns a chunk if the current line is too long to hold.
    fn add(&mut self, line: u64, written: FileMessage) -> Option<Chunk> {
        let n_messages = self.line.messages.len();
        let mut lines = lock(&self.lines);
        let is_full =
            lines.messages.len() + n_messages >= CHUNK_MESSAGES || self.line.n_bytes >= CHUNK_BYTES;
        let chunk = is_full.then(|| {
            self.is_in_long_line |= lines.messages.is_empty();
            mem::take(if self.is_in_long_line { &mut self.line } else { &mut *lines })
        });
        let n_bytes = self.reader.bytes_read();
        self.line.n_bytes += n_bytes - mem::replace(&mut self.n_counted, n_bytes);
        self.line.messages.push((line, written));
        self.line.warnings.extend(self.reader.take_warning());
        chunk
    }

    /// Returns a chunk if the transaction ends here.
    fn end_line(&mut self) -> Option<Chunk> {
        self.n_counted = self.reader.bytes_read();
        let mut lines = lock(&self.lines);
        lines.messages.append(&mut self.line.messages);
        lines.warnings.append(&mut self.line.warnings);
        lines.n_bytes += mem::take(&mut self.line.n_bytes);
        lines.lines_read = self.reader.lines_read();
        lines.ends_transaction = true;
        let is_full = lines.messages.len() >= TRANSACTION_MESSAGES || lines.n_bytes >= CHUNK_BYTES;
        let was_long = mem::take(&mut self.is_in_long_line);
        (is_full || was_long || self.is_over).then(|| mem::take(&mut *lines))
    }
}

impl<R: BufRead> Iterator for Chunks<R> {
    type Item = Result<Chunk, BadLine>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_over {
            return None;
        }
        let chunk = self.next_chunk();
        self.is_over |= chunk.is_err();
        Some(chunk)
    }
}

#[cfg(test)]
mod tests;
