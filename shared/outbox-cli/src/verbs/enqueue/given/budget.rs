//! Stops reading a field at its limit, so that an oversized one is refused early and never held in
//! memory.

use std::cell::Cell;
use std::io::{self, ErrorKind};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Limit {
    /// The highest limit that a destination can have. Escapes count as one byte, and whitespace
    /// doesn't count.
    Payload,
    /// For the text of any other field. Headers may have 1 MiB, and escapes make them longer.
    Field,
}

impl Limit {
    pub(super) fn n_bytes(self) -> usize {
        match self {
            Self::Payload => 16 << 20,
            Self::Field => 4 << 20,
        }
    }
}

/// Counts the bytes of the current field. The parser sets the limit, and its input reports each
/// byte.
#[derive(Default)]
pub(in crate::verbs::enqueue) struct Budget {
    limit: Cell<Option<Limit>>,
    n_counted: Cell<usize>,
    escape: Cell<Escape>,
}

/// What the next byte of a payload is part of.
#[derive(Clone, Copy, Default)]
enum Escape {
    #[default]
    None,
    AfterBackslash,
    /// This many hex digits of a `\u` are left.
    Digits(u8),
}

/// Room for the colon, the quotes and the byte after a value.
const PUNCTUATION_BYTES: usize = 4;

impl Budget {
    /// Returns `None` if `read` has passed the limit.
    pub(super) fn within<T>(&self, limit: Limit, read: impl FnOnce() -> T) -> Option<T> {
        self.limit.set(Some(limit));
        self.n_counted.set(0);
        let value = read();
        self.limit.set(None);
        (!self.is_over(limit)).then_some(value)
    }

    pub(in crate::verbs::enqueue) fn count(&self, byte: u8) -> io::Result<()> {
        let Some(limit) = self.limit.get() else { return Ok(()) };
        if limit == Limit::Field || self.adds_to_payload(byte) {
            self.n_counted.set(self.n_counted.get() + 1);
        }
        if self.is_over(limit) { Err(ErrorKind::InvalidData.into()) } else { Ok(()) }
    }

    fn is_over(&self, limit: Limit) -> bool {
        self.n_counted.get() > limit.n_bytes() + PUNCTUATION_BYTES
    }

    fn adds_to_payload(&self, byte: u8) -> bool {
        let (next, adds) = match (self.escape.get(), byte) {
            (Escape::None, b'\\') => (Escape::AfterBackslash, true),
            (Escape::None, _) => (Escape::None, !byte.is_ascii_whitespace()),
            (Escape::AfterBackslash, b'u') => (Escape::Digits(4), false),
            (Escape::AfterBackslash | Escape::Digits(1), _) => (Escape::None, false),
            (Escape::Digits(n_left), _) => (Escape::Digits(n_left - 1), false),
        };
        self.escape.set(next);
        adds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_is_never_counted_as_larger_than_it_is() {
        let budget = Budget::default();
        let text = br"a\u0041\\u\n b";
        budget.within(Limit::Payload, || text.iter().try_for_each(|&byte| budget.count(byte)));
        assert_eq!(budget.n_counted.get(), "aA\\u\nb".len());
    }
}
