//! The file of `--save`. It gets its name only when it is complete and on the disk, so even
//! `kill -9` never leaves half a file under that name.

use std::fs::File;
use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::Path;

use outbox_ops::Failure;
use tempfile::{Builder, TempPath};

use crate::output::plain;

/// A new file that is being written. Only its owner may read it, and dropping it removes it.
pub(super) struct PartialFile<'a> {
    /// The name that it will have.
    path: &'a Path,
    writer: BufWriter<File>,
    partial: TempPath,
}

impl<'a> PartialFile<'a> {
    /// Refuses a name that is taken, and a folder that can't be written.
    pub(super) fn create(path: &'a Path) -> Result<Self, Failure> {
        let is_folder = path.as_os_str().as_encoded_bytes().ends_with(b"/");
        let Some(name) = path.file_name().filter(|_| !is_folder && path != Path::new("-")) else {
            return Err(Failure::usage("--save takes the name of a new file"));
        };
        if path.symlink_metadata().is_ok() {
            return Err(cannot_create(path, &ErrorKind::AlreadyExists.into()));
        }
        let mut prefix = name.to_owned();
        prefix.push(".");
        let file = Builder::new().prefix(&prefix).suffix(".partial").tempfile_in(folder_of(path));
        let (file, partial) = file.map_err(|error| cannot_create(path, &error))?.into_parts();
        Ok(Self { path, writer: BufWriter::new(file), partial })
    }

    pub(super) fn write_line(&mut self, line: &str) -> Result<(), Failure> {
        writeln!(self.writer, "{line}").map_err(|error| cannot_write(self.path, &error))
    }

    /// Syncs the file, and gives it its name. Dropping the result still removes the file.
    pub(super) fn finish(mut self) -> Result<TempPath, Failure> {
        let path = self.path;
        let failed = |error| cannot_write(path, &error);
        self.writer.flush().map_err(failed)?;
        self.writer.get_ref().sync_all().map_err(failed)?;
        self.partial.persist_noclobber(path).map_err(|it| cannot_create(path, &it.error))?;
        let named = TempPath::try_from_path(path).map_err(failed)?;
        File::open(folder_of(path)).and_then(|folder| folder.sync_all()).map_err(failed)?;
        Ok(named)
    }
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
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
