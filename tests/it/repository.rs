//! Checks of the repository's own files. They need no server.

mod layering;
pub(crate) mod markdown;
pub(crate) mod template;
