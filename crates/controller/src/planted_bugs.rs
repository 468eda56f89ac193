//! Bugs that can be planted in the controller on purpose, to show that the simulation finds them. Only builds with the
//! feature `mutants` contain them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mutant {
    /// The controller accepts a delayed copy of an earlier AlterPartition request.
    AcceptLateAlterPartition,
    /// A restarted broker stays leader and ISR member, in the same leader epochs.
    KeepLeadershipOverRestart,
    /// The controller does not notice that a broker has come back with an older copy of its disk.
    TrustRestoredDisk,
}

#[cfg(feature = "mutants")]
impl Mutant {
    pub const ALL: &[Mutant] =
        &[Mutant::AcceptLateAlterPartition, Mutant::KeepLeadershipOverRestart, Mutant::TrustRestoredDisk];
}

#[cfg(feature = "mutants")]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Plants a bug in all simulated nodes of this thread. `None` removes it.
#[cfg(feature = "mutants")]
pub fn plant(mutant: Option<Mutant>) {
    PLANTED.set(mutant);
}

#[cfg(feature = "mutants")]
pub(crate) fn has(mutant: Mutant) -> bool {
    PLANTED.get() == Some(mutant)
}

#[cfg(not(feature = "mutants"))]
pub(crate) const fn has(_mutant: Mutant) -> bool {
    false
}
