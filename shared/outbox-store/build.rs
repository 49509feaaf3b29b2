//! Sets `OUTBOX_SQL`, the path from `src/schema` to the migrations.
//!
//! `sql` here holds links to the repository's files, so that `cargo package` includes them. A
//! checkout without links, as git makes on Windows, uses the repository's folder.

use std::path::Path;

fn main() {
    let folder = if Path::new("sql/migrations").is_dir() { "../../sql" } else { "../../../../sql" };
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=OUTBOX_SQL={folder}");
}
