//! Opens a file or standard input as text, whether it is plain, gzipped or UTF-16.

use std::fs::{File, Metadata};
use std::io::{self, BufReader};
use std::os::fd::AsFd;
use std::path::Path;

use indicatif::ProgressBar;
use outbox_ops::Failure;
use outbox_runtime::{Text, plain_text};

const BUFFER_BYTES: usize = 256 << 10;

pub(crate) struct InputFile {
    pub(crate) text: BufReader<Text>,
    /// The size on disk. `None` for a pipe or a terminal, where a read may wait.
    pub(crate) n_bytes: Option<u64>,
}

/// Opens the file, or standard input for `-`. It blocks until a pipe has its first bytes.
/// `progress` counts the bytes read.
pub(crate) fn open(path: &Path, progress: &ProgressBar) -> Result<InputFile, Failure> {
    let cannot_open = |error| Failure::usage(format!("cannot open {}: {error}", path.display()));
    let cannot_read = |error| Failure::problem(format!("cannot read {}: {error}", path.display()));
    let file = if path == Path::new("-") {
        io::stdin().as_fd().try_clone_to_owned().map(File::from)
    } else {
        File::open(path)
    };
    let file = file.map_err(cannot_open)?;
    let n_bytes = file.metadata().ok().filter(Metadata::is_file).map(|it| it.len());
    let text = plain_text(progress.wrap_read(file)).map_err(cannot_read)?;
    Ok(InputFile { text: BufReader::with_capacity(BUFFER_BYTES, text), n_bytes })
}
