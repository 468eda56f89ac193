//! Differential tests of online migration between the classic and consumer protocols: Kafka's coordinator and ours must
//! return the same responses and write the same records. The requirements are those of `kafka_oracle.rs`.
//!
//! To avoid Kafka's hash map order, the assignor is `range`, and a classic group has at most two members.

mod requests;

use std::collections::BTreeMap;
use std::time::Duration;

use coordinator::group::{Assignor, MigrationPolicy};
use coordinator::{GroupConfig, GroupRequest, GroupResponse};

use crate::coordinator_pair::{CoordinatorPair, Coverage};
use crate::kafka_process::Kafka;
use crate::support::caller;
use crate::support::consumer::topic_id;
use crate::support::rng::SplitMix64;

const SCENARIOS: u64 = 15;
const EVENTS_PER_SCENARIO: usize = 400;
const GROUP: &str = "g";

#[test]
fn groups_change_their_protocol_as_in_kafka() {
    let Some(mut kafka) = Kafka::start("KafkaGroups.java") else { return };
    let (mut coverage, mut changes) = (Coverage::default(), BTreeMap::new());
    for seed in 0..SCENARIOS {
        let mut scenario = Scenario::begin(seed, &mut kafka);
        for _ in 0..EVENTS_PER_SCENARIO {
            let before = scenario.kind();
            scenario.event(&mut kafka, &mut coverage);
            *changes.entry((before, scenario.kind())).or_insert(0) += 1;
            if scenario.pair.is_over {
                break;
            }
        }
    }
    println!("{changes:?}");
    for change in [
        (GroupKind::Classic, GroupKind::Mixed),
        (GroupKind::Mixed, GroupKind::Classic),
        (GroupKind::Mixed, GroupKind::Consumer),
    ] {
        assert!(changes.get(&change).is_some_and(|count| *count >= 20), "hardly any {change:?}: {changes:?}");
    }
    coverage.check(&[
        ("ConsumerGroupHeartbeat", "NONE"),
        ("ConsumerGroupHeartbeat", "FENCED_MEMBER_EPOCH"),
        ("ConsumerGroupHeartbeat", "GROUP_ID_NOT_FOUND"),
        ("ConsumerGroupHeartbeat", "UNRELEASED_INSTANCE_ID"),
        ("JoinGroup", "NONE"),
        ("JoinGroup", "INCONSISTENT_GROUP_PROTOCOL"),
        ("JoinGroup", "REBALANCE_IN_PROGRESS"),
        ("SyncGroup", "NONE, assigned"),
        ("SyncGroup", "ILLEGAL_GENERATION"),
        ("SyncGroup", "REBALANCE_IN_PROGRESS"),
        ("Heartbeat", "NONE"),
        ("Heartbeat", "ILLEGAL_GENERATION"),
        ("Heartbeat", "REBALANCE_IN_PROGRESS"),
        ("LeaveGroup", "NONE, gone"),
        ("OffsetCommit", "NONE"),
        ("OffsetCommit", "ILLEGAL_GENERATION"),
        ("OffsetCommit", "STALE_MEMBER_EPOCH"),
        ("OffsetFetch", "ILLEGAL_GENERATION"),
        ("OffsetFetch", "STALE_MEMBER_EPOCH"),
    ]);
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum GroupKind {
    Classic,
    /// All members use the consumer protocol.
    Consumer,
    Mixed,
    Empty,
}

/// A member as our coordinator describes it.
#[derive(Clone, Debug)]
struct Member {
    id: String,
    instance_id: Option<String>,
    is_classic: bool,
    /// The member epoch, or in a classic group the last generation that the member received.
    epoch: i32,
    owned: Vec<i32>,
}

struct Scenario {
    rng: SplitMix64,
    pair: CoordinatorPair,
    generations: BTreeMap<String, i32>,
    partitions: i32,
    ids: usize,
}

impl Scenario {
    fn begin(seed: u64, kafka: &mut Kafka) -> Scenario {
        let mut rng = SplitMix64(seed);
        let policies = [
            ("bidirectional", MigrationPolicy::Bidirectional),
            ("bidirectional", MigrationPolicy::Bidirectional),
            ("bidirectional", MigrationPolicy::Bidirectional),
            ("upgrade", MigrationPolicy::Upgrade),
            ("downgrade", MigrationPolicy::Downgrade),
            ("disabled", MigrationPolicy::Disabled),
        ];
        let (policy, migration) = policies[seed as usize % policies.len()];
        let mut config = GroupConfig { initial_rebalance_delay: Duration::ZERO, ..GroupConfig::default() };
        (config.consumer.migration, config.consumer.assignors) = (migration, vec![Assignor::Range]);
        let interval = *rng.pick(&[0, 1000]);
        config.consumer.assignment_interval = Duration::from_millis(interval);
        let properties = format!(
            "group.initial.rebalance.delay.ms=0\ngroup.consumer.assignors=range\n\
             group.consumer.migration.policy={policy}\ngroup.consumer.assignment.interval.ms={interval}\n"
        );
        let mut pair = CoordinatorPair::begin(seed, config, &properties, kafka);
        pair.any_leader = true;
        let mut scenario = Scenario { rng, pair, generations: BTreeMap::new(), partitions: 4, ids: 0 };
        scenario.publish_topics(kafka);
        scenario
    }

    fn event(&mut self, kafka: &mut Kafka, coverage: &mut Coverage) {
        let answers = match self.rng.below(100) {
            0..12 => {
                // Use odd durations, so that two deadlines rarely coincide.
                let milliseconds = if self.rng.one_in(12) { 46_001 } else { 1 + self.rng.below(4001) as i64 };
                self.pair.advance(milliseconds, kafka, coverage)
            }
            // Kafka and we pick different leaders for a downgraded group, so a classic group is never reloaded.
            12 if self.kind() != GroupKind::Classic => self.pair.restart(kafka, coverage),
            13 if self.partitions < 9 => {
                self.partitions += 1;
                return self.publish_topics(kafka);
            }
            die => match self.request(die) {
                Some(asked) => self.pair.request(asked, kafka, coverage),
                None => return,
            },
        };
        for answer in answers {
            match answer {
                GroupResponse::JoinGroup(join) if join.error_code == 0 => {
                    self.generations.insert(join.member_id, join.generation_id);
                }
                _ => {}
            }
        }
    }

    fn publish_topics(&mut self, kafka: &mut Kafka) {
        let topics = [("t", self.partitions), ("u", 2)];
        self.pair.log_event(format!("topics {topics:?}"));
        self.pair.ours.set_topics(&topics);
        kafka.set_topics(&topics.map(|(name, partitions)| (name, topic_id(name).0, partitions)));
    }

    fn kind(&mut self) -> GroupKind {
        let members = self.members();
        match members.iter().filter(|member| member.is_classic).count() {
            _ if members.is_empty() => GroupKind::Empty,
            0 => GroupKind::Consumer,
            _ if self.is_consumer_group() => GroupKind::Mixed,
            _ => GroupKind::Classic,
        }
    }

    fn peek(&mut self, request: GroupRequest) -> GroupResponse {
        let answers = self.pair.ours.request(&caller(5), request, "peek");
        let [(_, answer)] = <[_; 1]>::try_from(answers).expect("one response");
        answer
    }

    fn is_consumer_group(&mut self) -> bool {
        let described = self.peek(GroupRequest::ConsumerGroupDescribe(vec![GROUP.to_owned()]));
        described.into_consumer_group_describe()[0].error_code == 0
    }

    fn members(&mut self) -> Vec<Member> {
        if self.is_consumer_group() {
            let described = self.peek(GroupRequest::ConsumerGroupDescribe(vec![GROUP.to_owned()]));
            let members = described.into_consumer_group_describe().remove(0).members.into_iter();
            let of_t = |topics: Vec<protocol::consumer_group_describe_response::TopicPartitions>| {
                topics.into_iter().filter(|topic| topic.topic_name == "t").flat_map(|topic| topic.partitions).collect()
            };
            let members = members.map(|member| Member {
                id: member.member_id,
                instance_id: member.instance_id,
                is_classic: member.member_type == 0,
                epoch: member.member_epoch,
                owned: of_t(member.assignment.topic_partitions),
            });
            return members.collect();
        }
        let described =
            self.peek(GroupRequest::DescribeGroups(vec![GROUP.to_owned()])).into_describe_groups().remove(0);
        let members = described.members.into_iter().map(|member| Member {
            epoch: self.generations.get(&member.member_id).copied().unwrap_or(-1),
            id: member.member_id,
            instance_id: member.group_instance_id,
            is_classic: true,
            owned: requests::partitions_of(&member.member_assignment),
        });
        members.collect()
    }
}
