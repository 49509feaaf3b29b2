//! Programs whose wall clock is wrong.

use std::fs::File;
use std::path::{Path, PathBuf};

use tokio::process::Command;

/// A library that shifts the wall clock of a program into which it is loaded; removed when dropped. The compiler that
/// builds the tests builds it, so that nothing has to be installed for it.
pub struct ClockShift(PathBuf);

impl ClockShift {
    /// Builds it.
    pub async fn build() -> Self {
        let name = format!("outbox-clock-{}.so", uuid::Uuid::new_v4().simple());
        let library = std::env::temp_dir().join(name);
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/src/clock/shift.c");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o"]).arg(&library).args([source, "-ldl"]);
        let output = compiler.output().await.expect("Rust links with cc, so it is there");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Self(library)
    }

    /// Where it lies.
    pub fn library(&self) -> &Path {
        &self.0
    }

    /// Has a program begin with its clock so far ahead of the machine's, or behind if negative.
    pub fn shift(&self, command: &mut Command, seconds: i64) {
        command.env("LD_PRELOAD", &self.0).env("CLOCK_SHIFT_SECONDS", seconds.to_string());
        command.env("CLOCK_SHIFT_FILE", self.skipped());
    }

    /// Puts the clocks of those programs this much further ahead, while they run.
    pub fn skip(&self, seconds: u64) {
        let file = File::options().create(true).append(true).open(self.skipped()).unwrap();
        file.set_len(file.metadata().unwrap().len() + seconds).unwrap();
    }

    /// Its length is the number of skipped seconds.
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
