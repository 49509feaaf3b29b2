//! Items of earlier releases that our programs no longer use. They only stay for other programs.

pub(crate) mod local_breaker;
mod operations;
