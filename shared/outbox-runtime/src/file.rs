//! One reader for files of settings, certificates and messages.
//!
//! Windows adds a byte order mark or writes UTF-16, and an archive is gzipped. All are read as
//! plain UTF-8, as a stream.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};
use std::path::Path;

use flate2::read::MultiGzDecoder;

/// More than any file of settings or certificates has.
const MAX_SETTING_BYTES: u64 = 16 << 20;

const PEEK_BYTES: usize = 256 << 10;

/// A stream of text. It is UTF-8, unless the input has an unknown encoding.
pub type Text = Box<dyn Read + Send>;

/// How other kinds of files begin, and what they are.
const OTHERS: [(&[u8], &str); 7] = [
    (b"\x1f\x8b", "gzipped twice"),
    (b"PK\x03\x04", "a ZIP archive or a spreadsheet"),
    (b"\x28\xb5\x2f\xfd", "compressed by zstd"),
    (b"\xfd7zXZ\0", "compressed by xz"),
    (b"BZh", "compressed by bzip2"),
    (b"\xff\xfe\0\0", "UTF-32"),
    (b"\0\0\xfe\xff", "UTF-32"),
];

/// Reads a file or stream as text: unzips gzip, turns UTF-16 into UTF-8, and leaves out a byte
/// order mark.
///
/// # Errors
/// The input's own errors, and `InvalidData` for a file that is not text.
pub fn plain_text(input: impl Read + Send + 'static) -> io::Result<Text> {
    let (start, input) = peek(input)?;
    if start.starts_with(b"\x1f\x8b") {
        in_utf_8(MultiGzDecoder::new(input))
    } else {
        in_utf_8(input)
    }
}

fn in_utf_8(input: impl Read + Send + 'static) -> io::Result<Text> {
    let (start, input) = peek(input)?;
    if let Some((_, kind)) = OTHERS.iter().find(|(magic, _)| start.starts_with(magic)) {
        return Err(invalid(format!("it is {kind}; convert it to UTF-8 text")));
    }
    // Without a mark, the first character shows the encoding, because it is ASCII in all our files.
    Ok(match *start {
        [0xef, 0xbb, 0xbf, ..] => after(3, input)?,
        [0xff, 0xfe, ..] => Box::new(Utf16::new(after(2, input)?, u16::from_le_bytes)),
        [0xfe, 0xff, ..] => Box::new(Utf16::new(after(2, input)?, u16::from_be_bytes)),
        [1..=255, 0, 1..=255, 0, ..] => Box::new(Utf16::new(input, u16::from_le_bytes)),
        [0, 1..=255, 0, 1..=255, ..] => Box::new(Utf16::new(input, u16::from_be_bytes)),
        [0, ..] => return Err(invalid("it is binary; convert it to UTF-8 text".to_owned())),
        _ => Box::new(input),
    })
}

/// Reads a whole file of settings or certificates.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    plain_text(File::open(path)?)?.take(MAX_SETTING_BYTES + 1).read_to_end(&mut text)?;
    if text.len() as u64 > MAX_SETTING_BYTES {
        return Err(invalid(format!("it is larger than {} MiB", MAX_SETTING_BYTES >> 20)));
    }
    Ok(text)
}

/// Returns the first bytes, and the whole input. It waits for six bytes, and includes any more that
/// have arrived.
fn peek<R: Read + Send + 'static>(input: R) -> io::Result<(Vec<u8>, impl Read + Send)> {
    let mut input = BufReader::with_capacity(PEEK_BYTES, input);
    let mut start = Vec::new();
    input.by_ref().take(6).read_to_end(&mut start)?;
    start.extend(input.buffer());
    let input = input.into_inner();
    Ok((start.clone(), Cursor::new(start).chain(input)))
}

fn after(n_bytes: u64, mut input: impl Read + Send + 'static) -> io::Result<Text> {
    io::copy(&mut input.by_ref().take(n_bytes), &mut io::sink())?;
    Ok(Box::new(input))
}

fn invalid(problem: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, problem)
}

/// UTF-16 as UTF-8.
struct Utf16<R> {
    input: BufReader<R>,
    unit: fn([u8; 2]) -> u16,
    /// What is decoded and not read yet.
    text: Cursor<Vec<u8>>,
}

impl<R: Read> Utf16<R> {
    fn new(input: R, unit: fn([u8; 2]) -> u16) -> Self {
        Self { input: BufReader::new(input), unit, text: Cursor::default() }
    }

    /// Decodes the next chunk, which is empty at the end.
    fn decode(&mut self) -> io::Result<()> {
        let mut units = Vec::new();
        // Two high surrogates in a row are an error, so one more unit is enough to end a pair.
        while units.len() < 4_096 || matches!(units[4_095..], [0xd800..0xdc00]) {
            if self.input.fill_buf()?.is_empty() {
                break;
            }
            let mut bytes = [0; 2];
            self.input.read_exact(&mut bytes).map_err(|_| {
                invalid("it is cut off in the middle of a UTF-16 character".to_owned())
            })?;
            let unit = (self.unit)(bytes);
            units.push(unit);
            // Don't wait for more, because a pipe may be slow.
            if self.input.buffer().len() < 2 && !matches!(unit, 0xd800..0xdc00) {
                break;
            }
        }
        let text = String::from_utf16(&units).map_err(|error| invalid(error.to_string()))?;
        self.text = Cursor::new(text.into_bytes());
        Ok(())
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.text.fill_buf()?.is_empty() {
            self.decode()?;
        }
        self.text.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn read_all(bytes: Vec<u8>) -> io::Result<String> {
        let mut text = String::new();
        plain_text(Cursor::new(bytes))?.read_to_string(&mut text)?;
        Ok(text)
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(bytes).expect("writing to memory succeeds");
        encoder.finish().expect("writing to memory succeeds")
    }

    #[test]
    fn text_reads_the_same_in_every_encoding_with_or_without_gzip() {
        // Puts surrogate pairs across the boundaries of the decoder's chunks.
        let text = format!("{{\"a\": \"{}Zürich 🦀\"}}\r\n", "🦀x".repeat(5_000));
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        let (little, big): (Vec<u8>, Vec<u8>) = (utf16(u16::to_le_bytes), utf16(u16::to_be_bytes));
        for saved in [
            text.clone().into_bytes(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            [b"\xff\xfe", &little[..]].concat(),
            [b"\xfe\xff", &big[..]].concat(),
            little,
            big,
        ] {
            assert_eq!(read_all(gzip(&saved)).expect("valid text"), text);
            assert_eq!(read_all(saved).expect("valid text"), text);
        }
        let parts = [gzip(b"{\"a\":"), gzip(b"1}")].concat();
        assert_eq!(read_all(parts).expect("archives may be joined"), "{\"a\":1}");
        for short in ["", "{", "{}"] {
            assert_eq!(read_all(short.into()).expect("valid text"), short);
        }
    }

    #[test]
    fn a_file_that_is_not_text_is_refused_with_the_cause() {
        for (bytes, kind) in [
            (&b"PK\x03\x04..."[..], "spreadsheet"),
            (b"\x28\xb5\x2f\xfd..", "zstd"),
            (b"\xff\xfe\0\0{\0\0\0", "UTF-32"),
            (b"\0\0\0\0\0\0", "binary"),
            (b"\xff\xfe{\0}", "cut off"),
            (b"\xff\xfe\x00\xd8{\0", "surrogate"),
        ] {
            let error = read_all(bytes.to_vec()).expect_err(kind).to_string();
            assert!(error.contains(kind), "{error}");
        }
    }
}
