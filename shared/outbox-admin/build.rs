//! Sets `OUTBOX_VERSION`, the version and commit that `outbox --version` prints.

use std::process::Command;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let commit = packaged_commit().or_else(checked_out_commit);
    let commit = commit.as_ref().and_then(|it| it.get(..7)).unwrap_or("unknown commit");
    println!("cargo::rustc-env=OUTBOX_VERSION={} ({commit})", env!("CARGO_PKG_VERSION"));
}

/// `cargo package` records the commit in the crate.
fn packaged_commit() -> Option<String> {
    let info = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    Some(info.split_once("\"sha1\"")?.1.split('"').nth(1)?.to_owned())
}

fn checked_out_commit() -> Option<String> {
    // A source archive may lie inside another project's repository.
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;
    // A debug build follows the sources only, or every commit would link the program again.
    let watched = match env::var("PROFILE").as_deref() {
        Ok("debug") => "..".to_owned(),
        _ => git(&["rev-parse", "--git-path", "logs/HEAD"])?,
    };
    println!("cargo::rerun-if-changed={watched}");
    git(&["rev-parse", "HEAD"])
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
