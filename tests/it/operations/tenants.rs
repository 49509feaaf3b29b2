//! Tenants that come and go: as `docs/many-outboxes/tenants.md` describes it, and at random.

mod lives;
mod page;
