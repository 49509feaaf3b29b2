//! Opens a file or standard input as text, whether it is plain, gzipped or UTF-16.

use std::fs::{File, Metadata};
use std::io::{self, BufReader, Cursor, Read};
use std::os::fd::AsFd;
use std::path::Path;

use flate2::read::MultiGzDecoder;
use indicatif::ProgressBar;
use outbox_ops::Failure;
use outbox_runtime::plain_text;

const BUFFER_BYTES: usize = 256 << 10;

const GZIP_START: &[u8] = b"\x1f\x8b";

pub(super) struct InputFile {
    pub(super) text: BufReader<Box<dyn Read>>,
    /// The size on disk. `None` for a pipe or a terminal, where a read may wait.
    pub(super) n_bytes: Option<u64>,
}

/// Opens the file, or standard input for `-`. It blocks until a pipe has its first bytes.
/// `progress` counts the bytes read.
pub(super) fn open(path: &Path, progress: &ProgressBar) -> Result<InputFile, Failure> {
    let cannot_open = |error| Failure::usage(format!("cannot open {}: {error}", path.display()));
    let cannot_read = |error| Failure::problem(format!("cannot read {}: {error}", path.display()));
    let file = if path == Path::new("-") {
        io::stdin().as_fd().try_clone_to_owned().map(File::from)
    } else {
        File::open(path)
    };
    let file = file.map_err(cannot_open)?;
    let n_bytes = file.metadata().ok().filter(Metadata::is_file).map(|it| it.len());

    let (mut start, mut rest) = (Vec::new(), progress.wrap_read(file));
    rest.by_ref().take(2).read_to_end(&mut start).map_err(cannot_read)?;
    let is_gzipped = start == GZIP_START;
    let input = Cursor::new(start).chain(rest);
    let text: Box<dyn Read> = if is_gzipped {
        Box::new(plain_text(MultiGzDecoder::new(input)))
    } else {
        Box::new(plain_text(input))
    };
    Ok(InputFile { text: BufReader::with_capacity(BUFFER_BYTES, text), n_bytes })
}
