//! Connections, poolers, privileges and query plans.

mod authentication;
pub(crate) mod connect;
mod dropped_queries;
mod failover;
mod least_privilege;
mod plan;
pub(crate) mod pooler;
mod queries;
pub(crate) mod roles;
pub(crate) mod statement;
