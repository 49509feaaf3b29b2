//! The list of sources, as the admin function sends it.

use serde::{Deserialize, Serialize};

use crate::doctor::Finding;

/// The reply to `sources`. It has no source's address, and no login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceNames {
    /// How many sources of one server a client may work on at once.
    pub n_at_once: usize,
    /// All sources.
    pub sources: Vec<SourceName>,
    /// The notes about the list itself, if the request has `for_doctor`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<Finding>,
}

/// One source. The numbers only say which sources share a server or a database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceName {
    /// Its name, or `#1` and so on for an entry without a valid one.
    pub name: String,
    /// Absent if a secret names the server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<usize>,
    /// Absent if it is defined wrongly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<usize>,
    /// What is wrong with its definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}
