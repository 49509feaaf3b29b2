//! What a relay needs: finding due messages, claiming and marking them, the breaker, wakes and the
//! record of its runs.

pub(crate) mod bookmark;
pub(crate) mod breaker;
pub(crate) mod claim;
pub(crate) mod dead_waiting;
pub(crate) mod doorbell;
pub(crate) mod doorbell_config;
pub(crate) mod doorbell_state;
pub(crate) mod due;
pub(crate) mod expire;
pub(crate) mod figures;
pub(crate) mod groups;
pub(crate) mod holds;
pub(crate) mod mark;
pub(crate) mod not_sent;
pub(crate) mod plans;
pub(crate) mod poll;
pub(crate) mod run;
pub(crate) mod targets;
pub(crate) mod unfinished;
pub(crate) mod unordered;
pub(crate) mod wake;
