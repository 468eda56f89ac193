//! The cluster time: each node compares its wall clock with those of the others, so that one wrong clock deletes nothing.
//! `sync` collects the other clocks, `rule` decides on them, and `clock` is the `env::Clock` that the whole node then uses.
//! No node decides for another, so it does not matter which one is the active controller.
pub(crate) mod clock;
pub(crate) mod clock_sync;
mod majority_rule;
