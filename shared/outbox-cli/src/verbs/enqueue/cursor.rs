//! Reads a file of messages byte by byte, and tracks the position.

use std::io::{self, BufRead, ErrorKind};

/// An input that turns every kind of line end into a line feed. Each object and each gap between
/// objects has a size limit.
pub(super) struct Cursor<R> {
    input: R,
    /// The current line, from 1.
    pub(super) line: u64,
    /// Bytes of it that were read.
    pub(super) column: usize,
    /// All bytes that were read.
    pub(super) n_bytes: u64,
    /// The last of them.
    pub(super) last: Option<u8>,
    /// Most bytes of the current stretch, and how many of them are left.
    limit: u64,
    n_left: u64,
    is_after_return: bool,
    n_buffered: usize,
}

impl<R: BufRead> Cursor<R> {
    pub(super) fn new(input: R, limit: u64) -> Self {
        Self {
            input,
            line: 1,
            column: 0,
            n_bytes: 0,
            last: None,
            limit,
            n_left: limit,
            is_after_return: false,
            n_buffered: 0,
        }
    }

    /// Begins a new stretch with this limit in bytes.
    pub(super) fn begin(&mut self, limit: u64) {
        self.limit = limit;
        self.n_left = limit;
    }

    /// The number of the last line that was begun.
    pub(super) fn lines_read(&self) -> u64 {
        if self.column == 0 { self.line - 1 } else { self.line }
    }

    /// The next byte, without consuming it.
    pub(super) fn peek(&mut self) -> io::Result<Option<u8>> {
        loop {
            let buffer = self.input.fill_buf();
            self.n_buffered = buffer.as_ref().map_or(0, |buffer| buffer.len());
            match buffer {
                Ok([]) => return Ok(None),
                Ok([b'\n', ..]) if self.is_after_return => {
                    self.input.consume(1);
                    self.is_after_return = false;
                }
                Ok([b'\r', ..]) => return Ok(Some(b'\n')),
                Ok([byte, ..]) => return Ok(Some(*byte)),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// The buffered bytes, without waiting for more.
    pub(super) fn buffered(&mut self) -> &[u8] {
        if self.n_buffered == 0 { &[] } else { self.input.fill_buf().unwrap_or_default() }
    }

    /// Takes the next byte.
    pub(super) fn next(&mut self) -> io::Result<Option<u8>> {
        let Some(byte) = self.peek()? else { return Ok(None) };
        if self.n_left == 0 {
            let problem = format!(
                "the object or whitespace that starts here is longer than {} MiB",
                self.limit >> 20
            );
            return Err(io::Error::new(ErrorKind::InvalidData, problem));
        }
        self.is_after_return = self.input.fill_buf()?.first() == Some(&b'\r');
        self.input.consume(1);
        self.n_buffered -= 1;
        self.n_left -= 1;
        self.n_bytes += 1;
        self.last = Some(byte);
        if byte == b'\n' {
            self.line += 1;
            self.column = 0;
        } else {
            self.column += 1;
        }
        Ok(Some(byte))
    }
}
