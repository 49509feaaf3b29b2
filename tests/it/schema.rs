//! Installing, upgrading, copying and repairing the schema.

mod admission;
mod copied_database;
mod dba_pages;
mod existing_database;
mod extra_grants;
mod identity;
mod install_file;
mod migrate;
mod released_data;
mod renamed_schema;
mod repair;
mod restricted_database;
mod script_runners;
pub(crate) mod switch;
pub(crate) mod upgrade;
