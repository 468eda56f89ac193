//! The names of the configs of healing and balancing.

pub const HEAL_AFTER: &str = "ottla.heal.after.ms";
pub const BALANCE_AFTER: &str = "ottla.balance.after.ms";
pub const DISK_PERCENT_MAX: &str = "ottla.balance.disk.percent.max";
/// These configs are read by whichever node is the active controller, so a value for one broker has no meaning.
pub const CLUSTER_WIDE_KEYS: [&str; 3] = [HEAL_AFTER, BALANCE_AFTER, DISK_PERCENT_MAX];
