//! Tests that a replica refuses to delete records of the metadata log without the evidence that they are not needed.
use record::{Offset, OffsetAndEpoch};

use super::duplicate_nodes::three;
use crate::kraft::state_machine::{Anomaly, Effect};

#[test]
fn no_leader_takes_committed_records_from_a_follower() {
    let (mut world, [leader, follower, _]) = three(1, None);
    assert!(world.propose(leader));
    world.run_ms(500);

    world.act(follower, |machine, _| {
        let last = machine.log().last();
        assert_eq!(machine.committed, last.offset);

        let earlier = OffsetAndEpoch { offset: last.offset - 1, ..last };
        assert!(!machine.truncate_to_leader(earlier));
        assert!(!machine.begin_download(earlier));
        assert_eq!(machine.log().last(), last);

        let is_refusal = |effect: &Effect| matches!(effect, Effect::Anomaly(Anomaly::TruncationBelowCommitted { .. }));
        let effects = std::mem::take(&mut machine.effects);
        assert!(effects.len() == 2 && effects.iter().all(is_refusal));
    });
}

#[test]
fn records_go_only_behind_two_snapshots_of_committed_records() {
    let (mut world, [leader, ..]) = three(1, None);
    let mut previous_snapshot = Offset::ZERO;
    for _ in 0..3 {
        assert!(world.propose(leader));
        let last = world.machine(leader).log().last();
        assert!(world.machine(leader).may_snapshot(last).is_none(), "the last record is not committed");

        world.run_ms(500);
        world.snapshot(leader);
        assert_eq!(world.machine(leader).log().start, previous_snapshot);
        previous_snapshot = last.offset;
    }
}
