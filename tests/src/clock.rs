//! Runs programs with a wrong wall clock.

use std::fs::File;
use std::path::{Path, PathBuf};

use tokio::process::Command;

use crate::preload;

/// An `LD_PRELOAD` library that shifts a program's wall clock. It is removed when dropped.
pub struct ClockShift(PathBuf);

impl ClockShift {
    /// Builds it.
    pub async fn build() -> Self {
        Self(preload::build("clock/shift.c").await)
    }

    /// The library's path.
    pub fn library(&self) -> &Path {
        &self.0
    }

    /// Starts the program's clock `seconds` ahead of the machine's, or behind it if negative.
    pub fn shift(&self, command: &mut Command, seconds: i64) {
        command.env("LD_PRELOAD", &self.0).env("CLOCK_SHIFT_SECONDS", seconds.to_string());
        command.env("CLOCK_SHIFT_FILE", self.skipped());
    }

    /// Advances the clocks of the shifted programs while they run.
    pub fn skip(&self, seconds: u64) {
        let file = File::options().create(true).append(true).open(self.skipped()).unwrap();
        file.set_len(file.metadata().unwrap().len() + seconds).unwrap();
    }

    /// The file whose length is the number of skipped seconds.
    fn skipped(&self) -> PathBuf {
        self.0.with_extension("skipped")
    }
}

impl Drop for ClockShift {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
        let _ = std::fs::remove_file(self.skipped());
    }
}
