//! Runs programs with made-up host names.

use std::path::PathBuf;

use tokio::process::Command;

use crate::preload;

/// An `LD_PRELOAD` library that knows only the names in `resolver/names.c`, which all lead to the
/// loopback. It is removed when dropped.
pub struct Resolver(PathBuf);

impl Resolver {
    /// Builds it.
    pub async fn build() -> Self {
        Self(preload::build("resolver/names.c").await)
    }

    /// Makes the program use it instead of DNS.
    pub fn serve(&self, command: &mut Command) {
        command.env("LD_PRELOAD", &self.0);
    }
}

impl Drop for Resolver {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}
