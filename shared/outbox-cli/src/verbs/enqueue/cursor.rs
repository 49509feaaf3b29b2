//! Reads a file of messages, and tracks the position.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Deserializer;

/// An input that turns every kind of line end into a line feed. Each object and each gap between
/// objects has a size limit.
pub(super) struct Cursor<R> {
    input: R,
    /// Text from the input. What is before `start` has been taken.
    buffer: Vec<u8>,
    start: usize,
    /// The current line, from 1.
    pub(super) line: u64,
    /// Bytes of it that were taken.
    pub(super) column: usize,
    /// All bytes that were taken.
    pub(super) n_bytes: u64,
    /// The last of them.
    pub(super) last: Option<u8>,
    /// Most bytes of the current stretch, and where it began.
    limit: u64,
    begun_at: u64,
}

impl<R: BufRead> Cursor<R> {
    pub(super) fn new(input: R, limit: u64) -> Self {
        let buffer = Vec::new();
        Self {
            input,
            buffer,
            start: 0,
            line: 1,
            column: 0,
            n_bytes: 0,
            last: None,
            limit,
            begun_at: 0,
        }
    }

    /// Begins a new stretch with this limit in bytes.
    pub(super) fn begin(&mut self, limit: u64) {
        self.limit = limit;
        self.begun_at = self.n_bytes;
    }

    /// The number of the last line that was begun.
    pub(super) fn lines_read(&self) -> u64 {
        if self.column == 0 { self.line - 1 } else { self.line }
    }

    /// The next byte, without taking it.
    pub(super) fn peek(&mut self) -> io::Result<Option<u8>> {
        loop {
            match self.ahead(0)?.first().copied() {
                Some(b'\n') if self.last == Some(b'\r') => self.take(1),
                Some(b'\r') => return Ok(Some(b'\n')),
                byte => return Ok(byte),
            }
        }
    }

    /// Takes the next byte.
    pub(super) fn next(&mut self) -> io::Result<Option<u8>> {
        Ok(self.peek()?.inspect(|_| self.take(1)))
    }

    /// Takes the next JSON value. After an error in the JSON, the cursor stands behind the byte
    /// that is wrong.
    pub(super) fn value<T: DeserializeOwned>(&mut self) -> io::Result<serde_json::Result<T>> {
        let mut parsed = self.parse();
        if parsed.is_err() {
            // The value may go on beyond the buffer. Parsing a stream is slower, but it reads only
            // as far as the value goes, and so never waits for a pipe's next message.
            let stream = BufReader::new(Ahead { cursor: self, offset: 0 });
            match IgnoredAny::deserialize(&mut Deserializer::from_reader(stream)) {
                Err(error) if error.is_io() => return Err(error.into()),
                _ => parsed = self.parse(),
            }
        }
        self.take(match &parsed {
            Ok((_, n_bytes)) => *n_bytes,
            Err(error) => {
                let lines = self.buffer[self.start..].split_inclusive(|&byte| byte == b'\n');
                let before: usize =
                    lines.take(error.line().saturating_sub(1)).map(<[u8]>::len).sum();
                before + error.column()
            }
        });
        Ok(parsed.map(|(value, _)| value))
    }

    /// The first value in the buffer, and its length.
    fn parse<T: DeserializeOwned>(&self) -> serde_json::Result<(T, usize)> {
        let mut values = Deserializer::from_slice(&self.buffer[self.start..]).into_iter();
        let value = values.next().expect("the caller has seen the value's first byte")?;
        Ok((value, values.byte_offset()))
    }

    /// The text that begins `offset` bytes after the cursor. It is empty at the end of the input.
    fn ahead(&mut self, offset: usize) -> io::Result<&[u8]> {
        if self.n_bytes + offset as u64 - self.begun_at > self.limit {
            let problem = format!(
                "the object or whitespace that starts here is longer than {} MiB",
                self.limit >> 20
            );
            return Err(io::Error::new(ErrorKind::InvalidData, problem));
        }
        while self.start + offset == self.buffer.len() {
            let more = match self.input.fill_buf() {
                Ok([]) => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                more => more?,
            };
            let n_more = more.len();
            self.buffer.drain(..std::mem::take(&mut self.start));
            self.buffer.extend_from_slice(more);
            self.input.consume(n_more);
        }
        Ok(&self.buffer[self.start + offset..])
    }

    fn take(&mut self, n_bytes: usize) {
        let text = &self.buffer[self.start..][..n_bytes];
        self.start += n_bytes;
        self.n_bytes += n_bytes as u64;
        if !text.contains(&b'\n') && !text.contains(&b'\r') {
            self.column += n_bytes;
            self.last = text.last().copied().or(self.last);
            return;
        }
        for &byte in text {
            match (self.last.replace(byte), byte) {
                (Some(b'\r'), b'\n') => {}
                (_, b'\r' | b'\n') => (self.line, self.column) = (self.line + 1, 0),
                _ => self.column += 1,
            }
        }
    }
}

/// The text after the cursor. What is read from it stays in the cursor's buffer.
struct Ahead<'a, R> {
    cursor: &'a mut Cursor<R>,
    offset: usize,
}

impl<R: BufRead> Read for Ahead<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n_bytes = self.cursor.ahead(self.offset)?.read(buffer)?;
        self.offset += n_bytes;
        Ok(n_bytes)
    }
}
