//! The cluster time: each node compares its wall clock with those of other nodes, so that one wrong clock cannot make
//! retention delete data. `clock_sync` polls the other clocks, `machines` groups them, `clock_majority_rule`
//! evaluates them, and `clock` is the `env::Clock` of the whole node. Each node decides for itself,
//! independently of the active controller.
pub(crate) mod clock;
mod clock_majority_rule;
pub(crate) mod clock_sync;
mod machines;
