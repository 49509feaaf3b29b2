//! The old name of [`outbox_engine`], for dependencies by git or path. On crates.io, an unrelated project has this name.

pub use outbox_engine::*;
