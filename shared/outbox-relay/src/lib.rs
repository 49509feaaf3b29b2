//! The old name of [`outbox_engine`], for dependencies by git or path. The published crate of this
//! name is unrelated.

pub use outbox_engine::*;
