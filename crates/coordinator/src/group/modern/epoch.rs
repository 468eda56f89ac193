//! Epochs and states of members, and when a group may get its next target.

/// The epoch of a member that leaves for good.
pub(crate) const LEAVE_EPOCH: i32 = -1;
/// The epoch of a member that joins.
pub(crate) const JOIN_EPOCH: i32 = 0;
/// The epoch of a static member that is away for a while.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum MemberState {
    /// The member has all that its target had when it last came closer to it.
    #[default]
    Stable,
    /// The member has to give something up, and has not confirmed that it did.
    Unrevoked,
    /// The member waits for something that others still have.
    Unreleased,
    /// A later Kafka wrote this state, which says nothing to this broker.
    Unknown,
}

impl MemberState {
    const UNKNOWN: i8 = 127;

    /// Kafka numbers the states in this order, from `stable` on: from 0 in consumer groups, from 1 in streams groups.
    pub fn from_number(number: i8, stable: i8) -> MemberState {
        match number.checked_sub(stable) {
            Some(0) => MemberState::Stable,
            Some(1) => MemberState::Unrevoked,
            Some(2) => MemberState::Unreleased,
            _ => MemberState::Unknown,
        }
    }

    pub fn number(self, stable: i8) -> i8 {
        match self {
            MemberState::Stable => stable,
            MemberState::Unrevoked => stable + 1,
            MemberState::Unreleased => stable + 2,
            MemberState::Unknown => MemberState::UNKNOWN,
        }
    }
}

/// A target is computed once for all changes of an interval, by the first heartbeat after it; there is no timer.
/// `last_ms` is 0 if nobody need wait.
pub(crate) fn is_time_for_target(last_ms: i64, interval_ms: i64, now_ms: i64) -> bool {
    last_ms == 0 || !(0..interval_ms).contains(&now_ms.saturating_sub(last_ms)) // The clock may go back.
}
