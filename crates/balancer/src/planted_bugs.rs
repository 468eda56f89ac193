//! Bugs that can be planted in the planner on purpose, to show that the property tests and the simulation find them.
//! Only builds with the feature `mutants` contain them.

planted_bugs::declare! {
    /// The space that incoming replicas still need is not reserved.
    IgnoreIncomingBytes,
    /// Free space is summed over a broker's directories, though a replica goes into one of them.
    SpaceByBroker,
    /// Any gap between two brokers causes a move, even one that is smaller than the partition.
    NoHysteresis,
    /// A partition without a leader is reassigned.
    ReassignWithoutLeader,
}
