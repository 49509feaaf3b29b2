//! The verbs that find, show, redrive or discard messages.

pub(crate) mod action;
pub(crate) mod dead;
pub(crate) mod excerpt;
pub(crate) mod list;
pub(crate) mod operation;
pub(crate) mod payload_text;
pub(crate) mod show;
pub(crate) mod tail;
