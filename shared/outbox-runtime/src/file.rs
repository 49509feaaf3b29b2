//! One reader for files of settings, certificates and messages.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;

/// More than any file of settings or certificates has.
const MAX_SETTING_BYTES: u64 = 16 << 20;

/// Turns UTF-16 with a byte order mark into UTF-8, and leaves out the mark. Any other bytes pass
/// unchanged, so that their parser can refuse those that are not UTF-8.
pub fn plain_text(input: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input)
}

/// Reads a whole file of settings or certificates.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    plain_text(File::open(path)?).take(MAX_SETTING_BYTES + 1).read_to_end(&mut text)?;
    if text.len() as u64 > MAX_SETTING_BYTES {
        let problem = format!("it is larger than {} MiB", MAX_SETTING_BYTES >> 20);
        return Err(io::Error::new(ErrorKind::InvalidData, problem));
    }
    Ok(text)
}
