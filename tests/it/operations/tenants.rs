//! The tenant lifecycle, both as `docs/many-outboxes/tenants.md` describes it and in random order.

mod lifecycle;
mod manual;
