//! The guide has these modules.

pub mod orders;
pub mod receipts;
pub mod with_diesel;
pub mod with_sea_orm;
