//! Released items that our programs no longer use. They stay for users' programs.

pub(crate) mod local_breaker;
mod operations;
