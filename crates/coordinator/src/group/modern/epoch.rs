//! The special member epochs, the member states, and the check of the assignment interval.

/// The member epoch with which a member leaves the group.
pub(crate) const LEAVE_EPOCH: i32 = -1;
/// The member epoch with which a member joins the group.
pub(crate) const JOIN_EPOCH: i32 = 0;
/// The member epoch with which a static member leaves temporarily.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum MemberState {
    /// The member has reached the target assignment of its epoch.
    #[default]
    Stable,
    /// The member must revoke partitions or tasks, and has not acknowledged that yet.
    Unrevoked,
    /// The member waits for partitions or tasks that other members have not released yet.
    Unreleased,
    /// A newer version of Kafka wrote a state that this broker does not know.
    Unknown,
}

impl MemberState {
    const UNKNOWN: i8 = 127;

    /// Decodes a member state. `stable` is the number of the first state: 0 in consumer groups, 1 in streams groups.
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

/// Whether the assignment interval has passed since `last_ms`, which is 0 if there is no need to wait. There is no
/// timer: the first heartbeat after the interval computes the target assignment.
pub(crate) fn is_time_for_target(last_ms: i64, interval_ms: i64, now_ms: i64) -> bool {
    last_ms == 0 || !(0..interval_ms).contains(&now_ms.saturating_sub(last_ms)) // The wall clock may jump back.
}
