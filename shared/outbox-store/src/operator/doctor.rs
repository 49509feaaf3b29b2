//! The facts that `outbox doctor` judges.

pub(crate) mod allowed_bytes;
pub(crate) mod checkup;
pub(crate) mod doorbell;
pub(crate) mod examine;
pub(crate) mod plans;
pub(crate) mod pooler;
