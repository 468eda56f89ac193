use metadata::{Broker, Delta, Directories, Image, MetadataVersion, Partition, Replicas};
use protocol::Uuid;
use protocol::elect_leaders_request::TopicPartitions;
use protocol::topic_record::TopicRecord;
use record::{BrokerId, LeaderEpoch, TopicId};

use super::*;
use crate::controller_state::tests::state;

const TOPIC: TopicId = TopicId([9; 16]);

/// A topic with one partition on brokers 1 and 2. The brokers in `active` are not fenced.
fn image(leader: Option<i32>, isr: &[i32], active: &[i32]) -> Image {
    let version = MetadataVersion::NEWEST;
    let ids = |ids: &[i32]| -> Replicas { ids.iter().map(|id| BrokerId(*id)).collect() };
    let broker = |id: i32| Broker {
        id: BrokerId(id),
        epoch: 1,
        incarnation: Uuid([1; 16]),
        endpoints: vec![],
        features: Default::default(),
        rack: None,
        directories: vec![],
        cordoned: None,
        fenced: !active.contains(&id),
        in_controlled_shutdown: false,
        journal_positions: Default::default(),
        has_lost_records: false,
        older_copies: Default::default(),
    };
    let partition = Partition {
        replicas: ids(&[1, 2]),
        directories: Directories::from(&[Uuid::ZERO, Uuid::ZERO]),
        isr: ids(isr),
        leader: leader.map(BrokerId),
        leader_epoch: LeaderEpoch(5),
        partition_epoch: 7,
        ..Partition::default()
    };
    let topic = TopicRecord { name: "flights".into(), topic_id: Uuid(TOPIC.0), ..Default::default() };
    let mut image = Image::default();
    let mut apply = |record| image.apply(record, &mut Delta::default()).expect("it fits");
    apply(broker(1).to_record(version).into());
    apply(broker(2).to_record(version).into());
    apply(topic.into());
    apply(partition.to_record(TOPIC, 0, version).into());
    image
}

/// Returns the partition's error code, and its new leader and ISR if there was an election.
fn elected(image: Image, election_type: i8) -> (ErrorCode, Option<(i32, Vec<i32>)>) {
    let topics = vec![TopicPartitions { topic: "flights".into(), partitions: vec![0], ..Default::default() }];
    let request = ElectLeadersRequest { election_type, topic_partitions: Some(topics), ..Default::default() };
    let Decision { draft, response, .. } = elect(&state(image), &request);
    let code = ErrorCode::from_code(response.replica_election_results[0].partition_result[0].error_code).unwrap();
    let leads = (!draft.records().is_empty()).then(|| {
        let partition = draft.image().topics.partition((TOPIC, 0)).unwrap();
        assert_eq!((partition.leader_epoch, partition.partition_epoch), (LeaderEpoch(6), 8));
        (partition.leader.unwrap().0, partition.isr.iter().map(|id| id.0).collect())
    });
    (code, leads)
}

#[test]
fn the_first_replica_leads_again_once_it_is_in_sync() {
    assert_eq!(elected(image(Some(2), &[1, 2], &[1, 2]), 0), (ErrorCode::None, Some((1, vec![1, 2]))));
    assert_eq!(elected(image(Some(2), &[2], &[1, 2]), 0), (ErrorCode::PreferredLeaderNotAvailable, None));
    assert_eq!(elected(image(Some(2), &[1, 2], &[2]), 0), (ErrorCode::PreferredLeaderNotAvailable, None));
    assert_eq!(elected(image(Some(1), &[1], &[1]), 0), (ErrorCode::ElectionNotNeeded, None));
}

#[test]
fn an_unclean_election_is_for_a_partition_without_a_leader_and_prefers_who_lacks_nothing() {
    assert_eq!(elected(image(Some(2), &[2], &[1, 2]), 1), (ErrorCode::ElectionNotNeeded, None));
    assert_eq!(elected(image(None, &[2], &[1, 2]), 1), (ErrorCode::None, Some((2, vec![2]))));
    assert_eq!(elected(image(None, &[2], &[1]), 1), (ErrorCode::None, Some((1, vec![1]))));
    assert_eq!(elected(image(None, &[2], &[]), 1), (ErrorCode::EligibleLeadersNotAvailable, None));
}

#[test]
fn electing_all_reports_only_partitions_that_needed_an_election() {
    let request = ElectLeadersRequest { election_type: 0, topic_partitions: None, ..Default::default() };
    let Decision { draft, response, .. } = elect(&state(image(Some(1), &[1, 2], &[1, 2])), &request);
    assert!(draft.records().is_empty() && response.replica_election_results[0].partition_result.is_empty());
    let Decision { draft, response, .. } = elect(&state(image(Some(2), &[1, 2], &[1, 2])), &request);
    assert_eq!((draft.records().len(), response.replica_election_results[0].partition_result.len()), (1, 1));
}
