//! The `range` assignor: each member gets a contiguous range of each topic, in the same member order for all topics.

use super::{Subscriptions, Targets};

pub(super) fn assign(group: &Subscriptions) -> Targets {
    let mut targets = group.nothing_assigned();
    for (topic, mut members) in group.subscribers() {
        // Sort static members first, by instance id, because their member ids change with every restart.
        members.sort_by_key(|&member_id| {
            let instance_id = group.members[member_id].instance_id.as_deref();
            (instance_id.is_none(), instance_id, member_id)
        });
        let (partitions, count) = (group.topics[&topic], members.len() as i32);
        let (each, one_more) = (partitions / count, partitions % count);
        let mut next = 0;
        for (place, member_id) in (0..).zip(members) {
            let end = next + each + i32::from(place < one_more);
            let target = targets.get_mut(member_id).expect("every member is in it");
            target.extend((next..end).map(|index| (topic, index)));
            next = end;
        }
    }
    targets
}
