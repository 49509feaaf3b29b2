//! Turns the fuzzer's bytes into numbers, choices, texts and mutations of valid texts.

/// The tokens that mutations insert. They are special in JSON, XML or URLs.
const TOKENS: [&str; 34] = [
    "\"",
    "\\",
    "{",
    "}",
    "[",
    "]",
    ":",
    ",",
    "/",
    "@",
    "?",
    "#",
    "%",
    "&",
    ";",
    "<",
    ">",
    "</",
    "null",
    "true",
    "-1",
    "0",
    "1e999",
    "99999999999999999999999",
    "0.1",
    "\u{0}",
    "\n",
    "\r\n",
    "\u{e4}",
    "\u{1f980}",
    "\\u0000",
    "\\ud800",
    "&#0;",
    "<![CDATA[",
];

/// The maximum number of mutations of one text.
const MAX_MUTATIONS: usize = 6;

/// A source of random choices that consumes the fuzzer's bytes. Once they run out, it reads zeros.
#[derive(Clone, Copy, Debug)]
pub struct Dice<'a>(&'a [u8]);

impl<'a> Dice<'a> {
    /// Makes choices from these bytes.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Any byte.
    pub fn byte(&mut self) -> u8 {
        let Some((first, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        *first
    }

    /// A number below `limit`, which must not be 0.
    pub fn below(&mut self, limit: usize) -> usize {
        let number = if limit <= 256 {
            usize::from(self.byte())
        } else {
            usize::from(u16::from_be_bytes([self.byte(), self.byte()]))
        };
        number % limit
    }

    /// True one time in `n`. Always false once the bytes have run out.
    pub fn once_in(&mut self, n: usize) -> bool {
        self.below(n) == n - 1
    }

    /// One of these.
    pub fn one_of<'b, T>(&mut self, these: &'b [T]) -> &'b T {
        &these[self.below(these.len())]
    }

    /// Up to `most` bytes.
    pub fn bytes(&mut self, most: usize) -> &'a [u8] {
        let n_bytes = self.below(most + 1).min(self.0.len());
        let (bytes, rest) = self.0.split_at(n_bytes);
        self.0 = rest;
        bytes
    }

    /// Any text, made from up to `most` bytes.
    pub fn text(&mut self, most: usize) -> String {
        String::from_utf8_lossy(self.bytes(most)).into_owned()
    }

    /// One of the seeds, unchanged or with a few mutations.
    pub fn mutated(&mut self, seeds: &[&str]) -> Vec<u8> {
        let mut text = self.one_of(seeds).as_bytes().to_vec();
        for _ in 0..self.below(MAX_MUTATIONS + 1) {
            self.mutate(&mut text, seeds);
        }
        text
    }

    /// Like [`Self::mutated`], as a string.
    pub fn mutated_text(&mut self, seeds: &[&str]) -> String {
        String::from_utf8_lossy(&self.mutated(seeds)).into_owned()
    }

    fn mutate(&mut self, text: &mut Vec<u8>, seeds: &[&str]) {
        let from = self.below(text.len() + 1);
        let to = (from + self.below(16)).min(text.len());
        match self.below(6) {
            0 => drop(text.drain(from..to)),
            1 => drop(text.splice(from..to, self.bytes(8).iter().copied())),
            2 => drop(text.splice(from..from, self.one_of(&TOKENS).bytes())),
            3 => drop(text.splice(from..to, self.one_of(&TOKENS).bytes())),
            4 => {
                let copy = text[from..to].to_vec();
                text.splice(from..from, copy);
            }
            _ => {
                // Crossover: replace the end of the text with the end of a seed.
                let other = self.one_of(seeds).as_bytes();
                text.truncate(from);
                text.extend(&other[self.below(other.len() + 1).min(other.len())..]);
            }
        }
    }
}
