//! The file of `--save`. It gets its name only when it is complete and on the disk, so even
//! `kill -9` never leaves half a file under that name.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use outbox_ops::Failure;
use uuid::Uuid;

use crate::output::plain;

/// A new file that is being written. Dropping it removes the file.
pub(super) struct PartialFile<'a> {
    /// The name that it will have.
    path: &'a Path,
    writer: BufWriter<File>,
    partial: OwnFile,
}

/// A file that this command has created. Dropping it removes the file, unless it is kept.
pub(super) struct OwnFile {
    path: PathBuf,
    pub(super) is_kept: bool,
}

impl<'a> PartialFile<'a> {
    /// Refuses a name that is taken, and a folder that can't be written.
    pub(super) fn create(path: &'a Path) -> Result<Self, Failure> {
        if path == Path::new("-") || path.as_os_str().as_encoded_bytes().ends_with(b"/") {
            return Err(Failure::usage("--save takes the name of a new file"));
        }
        if path.symlink_metadata().is_ok() {
            return Err(cannot_create(path, &ErrorKind::AlreadyExists.into()));
        }
        let mut partial = path.as_os_str().to_owned();
        partial.push(format!(".{:08x}.partial", Uuid::new_v4().as_fields().0));
        let (file, partial) =
            OwnFile::create(partial.into()).map_err(|error| cannot_create(path, &error))?;
        Ok(Self { path, writer: BufWriter::new(file), partial })
    }

    pub(super) fn write_line(&mut self, line: &str) -> Result<(), Failure> {
        writeln!(self.writer, "{line}").map_err(|error| cannot_write(self.path, &error))
    }

    /// Syncs the file, and gives it its name.
    pub(super) fn finish(mut self) -> Result<OwnFile, Failure> {
        let path = self.path;
        let failed = |error| cannot_write(path, &error);
        self.writer.flush().map_err(failed)?;
        self.writer.get_ref().sync_all().map_err(failed)?;

        // A rename would replace a file that somebody has created meanwhile, so the name is taken
        // first.
        let (_, named) =
            OwnFile::create(path.to_owned()).map_err(|error| cannot_create(path, &error))?;
        fs::rename(&self.partial.path, path).map_err(failed)?;

        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        File::open(folder.unwrap_or(Path::new(".")))
            .and_then(|it| it.sync_all())
            .map_err(failed)?;
        Ok(named)
    }
}

impl OwnFile {
    /// Only its owner may read it, because it has payloads.
    fn create(path: PathBuf) -> io::Result<(File, Self)> {
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok((file, Self { path, is_kept: false }))
    }
}

impl Drop for OwnFile {
    fn drop(&mut self) {
        if !self.is_kept {
            _ = fs::remove_file(&self.path);
        }
    }
}

/// The path, for a sentence.
pub(super) fn name(path: &Path) -> String {
    plain(&path.to_string_lossy())
}

fn cannot_create(path: &Path, error: &io::Error) -> Failure {
    let name = name(path);
    match error.kind() {
        ErrorKind::AlreadyExists => Failure::usage(format!(
            "{name} exists, and --save never overwrites a file: choose another name"
        )),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => cannot_write(path, error),
        _ => Failure::usage(format!("cannot create {name}: {error}")),
    }
}

fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    Failure::problem(format!("cannot write {}: {error}", name(path)))
}
