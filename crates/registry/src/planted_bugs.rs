//! Bugs that can be planted in the registry on purpose, to show that the tests and the simulation find them.
//! Only builds with the feature `mutants` contain them.

planted_bugs::declare! {
    /// The highest id is not recorded, so a permanent delete and compaction free it.
    ForgetHighestId,
    /// New ids follow the highest one in the topic, although that may have lost acknowledged writes.
    IgnoreReservedIds,
}
