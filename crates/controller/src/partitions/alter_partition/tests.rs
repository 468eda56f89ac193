use metadata::{Broker, Delta, Image, MetadataVersion};
use protocol::Uuid;
use protocol::feature_level_record::FeatureLevelRecord;
use record::Offset;

use super::*;
use crate::controller_state::tests::state;

/// The leader has taken its earlier request for failed, and no longer waits for the followers that it names.
#[test]
fn a_request_that_arrives_after_a_later_one_of_its_broker_is_not_attempted() {
    let (version, mut image) = (MetadataVersion::NEWEST, Image::default());
    let name = MetadataVersion::FEATURE.to_owned();
    let level = FeatureLevelRecord { name, feature_level: version.level(), ..Default::default() };
    let broker = Broker {
        id: BrokerId(1),
        epoch: 1,
        incarnation: Uuid::ZERO,
        endpoints: Vec::new(),
        features: Default::default(),
        rack: None,
        directories: Vec::new(),
        cordoned: None,
        fenced: false,
        in_controlled_shutdown: false,
        journal_positions: Default::default(),
        has_lost_records: false,
        older_copies: Default::default(),
    };
    image.apply(level.into(), &mut Delta::default()).expect("it fits");
    image.apply(broker.to_record(version).into(), &mut Delta::default()).expect("it fits");
    let mut state = state(image);
    for (number, error) in [(2, ErrorCode::None), (1, ErrorCode::OperationNotAttempted), (3, ErrorCode::None)] {
        let topics = vec![Default::default()];
        let mut request = AlterPartitionRequest { broker_id: 1, broker_epoch: 1, topics, ..Default::default() };
        set_attempt(&mut request, number);
        let decision = alter(&state, &request);
        assert_eq!(decision.response.error_code, error.code(), "attempt {number}");
        if let Some(note) = decision.note {
            state.note(note, Offset::ZERO);
        }
    }
}

#[cfg(feature = "mutants")]
#[test]
#[should_panic(expected = "failed: attempt 1")]
fn the_planted_bug_that_accepts_a_late_request_is_found() {
    crate::plant(Some(crate::Mutant::AcceptLateAlterPartition));
    a_request_that_arrives_after_a_later_one_of_its_broker_is_not_attempted();
}
