//! Installing, upgrading, checking and repairing the schema, and its roles.

pub(crate) mod admission;
pub(crate) mod catalog;
pub(crate) mod hidden;
mod installed;
pub(crate) mod migrate;
pub(crate) mod name;
pub(crate) mod repair;
pub(crate) mod rights;
pub(crate) mod script;
pub(crate) mod set_up;
