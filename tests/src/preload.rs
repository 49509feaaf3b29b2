//! Small C libraries for `LD_PRELOAD`. They are built with `cc`, so nothing needs installing.

use std::path::PathBuf;

use tokio::process::Command;

/// Builds that file of `tests/src` into a temporary library, which the caller removes.
pub(crate) async fn build(source: &str) -> PathBuf {
    let name = format!("outbox-preload-{}.so", uuid::Uuid::new_v4().simple());
    let library = std::env::temp_dir().join(name);
    let source = format!("{}/src/{source}", env!("CARGO_MANIFEST_DIR"));
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]).arg(&library).args([&source, "-ldl"]);
    let output = compiler.output().await.expect("Rust links with cc, so it is there");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    library
}
