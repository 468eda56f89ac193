//! Differential tests against Kafka 4.4's group coordinator: random scenarios run through Kafka's classes and through
//! ours. After every event, both must have returned the same responses and written the same bytes to the log.
//!
//! The test needs a JDK and Maven. Without them it prints `not run: reason`, and fails if `OTTLA_TEST_COMPLETE` is 1.
//!
//! To avoid results that depend on Kafka's hash map order, a group has at most two members, and all members rank
//! protocols alike.

mod requests;

use std::collections::BTreeMap;
use std::time::Duration;

use coordinator::{DeletedTopic, GroupConfig, GroupRequest, GroupResponse};
use protocol::ErrorCode;

use crate::coordinator_pair::{CoordinatorPair, Coverage};
use crate::kafka_process::Kafka;
use crate::support::caller;
use crate::support::rng::SplitMix64;

const SCENARIOS: u64 = 40;
const EVENTS_PER_SCENARIO: usize = 400;
const GROUPS: [&str; 3] = ["g", "h", ""];
const TOPICS: [&str; 3] = ["t", "u", "v"];
const MEMBERS_MAX: usize = 2;
const PRODUCERS: usize = 3;

#[test]
fn classic_groups_behave_as_in_kafka() {
    let Some(mut kafka) = Kafka::start("KafkaGroups.java") else { return };
    let mut coverage = Coverage::default();
    for seed in 0..SCENARIOS {
        let mut scenario = Scenario::begin(seed, &mut kafka);
        for _ in 0..EVENTS_PER_SCENARIO {
            scenario.event(&mut kafka, &mut coverage);
        }
    }
    // Each of these outcomes must have been compared.
    coverage.check(&[
        ("JoinGroup", "NONE"),
        ("JoinGroup", "NONE, leads another"),
        ("JoinGroup", "skip_assignment"),
        ("JoinGroup", "FENCED_INSTANCE_ID"),
        ("JoinGroup", "INCONSISTENT_GROUP_PROTOCOL"),
        ("JoinGroup", "INVALID_GROUP_ID"),
        ("JoinGroup", "INVALID_SESSION_TIMEOUT"),
        ("JoinGroup", "MEMBER_ID_REQUIRED"),
        ("JoinGroup", "UNKNOWN_MEMBER_ID"),
        ("SyncGroup", "NONE, assigned"),
        ("SyncGroup", "FENCED_INSTANCE_ID"),
        ("SyncGroup", "ILLEGAL_GENERATION"),
        ("SyncGroup", "INCONSISTENT_GROUP_PROTOCOL"),
        ("SyncGroup", "REBALANCE_IN_PROGRESS"),
        ("SyncGroup", "UNKNOWN_MEMBER_ID"),
        ("Heartbeat", "NONE"),
        ("Heartbeat", "FENCED_INSTANCE_ID"),
        ("Heartbeat", "ILLEGAL_GENERATION"),
        ("Heartbeat", "REBALANCE_IN_PROGRESS"),
        ("Heartbeat", "UNKNOWN_MEMBER_ID"),
        ("LeaveGroup", "NONE, gone"),
        ("LeaveGroup", "INVALID_GROUP_ID"),
        ("OffsetCommit", "NONE"),
        ("OffsetCommit", "FENCED_INSTANCE_ID"),
        ("OffsetCommit", "GROUP_ID_NOT_FOUND"),
        ("OffsetCommit", "ILLEGAL_GENERATION"),
        ("OffsetCommit", "OFFSET_METADATA_TOO_LARGE"),
        ("OffsetCommit", "REBALANCE_IN_PROGRESS"),
        ("OffsetCommit", "UNKNOWN_MEMBER_ID"),
        ("TxnOffsetCommit", "NONE"),
        ("TxnOffsetCommit", "FENCED_INSTANCE_ID"),
        ("TxnOffsetCommit", "GROUP_ID_NOT_FOUND"),
        ("TxnOffsetCommit", "ILLEGAL_GENERATION"),
        ("TxnOffsetCommit", "INVALID_GROUP_ID"),
        ("TxnOffsetCommit", "OFFSET_METADATA_TOO_LARGE"),
        ("TxnOffsetCommit", "UNKNOWN_MEMBER_ID"),
        ("OffsetFetch", "NONE, committed"),
        ("OffsetFetch", "UNSTABLE_OFFSET_COMMIT"),
        ("OffsetDelete", "NONE"),
        ("OffsetDelete", "GROUP_ID_NOT_FOUND"),
        ("OffsetDelete", "GROUP_SUBSCRIBED_TO_TOPIC"),
        ("OffsetDelete", "NON_EMPTY_GROUP"),
        ("DescribeGroups", "NONE"),
        ("DescribeGroups", "GROUP_ID_NOT_FOUND"),
        ("ListGroups", "NONE"),
        ("DeleteGroups", "NONE"),
        ("DeleteGroups", "GROUP_ID_NOT_FOUND"),
        ("DeleteGroups", "NON_EMPTY_GROUP"),
    ]);
}

struct Scenario {
    rng: SplitMix64,
    pair: CoordinatorPair,
    /// The member ids that the coordinator has returned, each with its instance id.
    ids: Vec<(String, Option<String>)>,
    generations: BTreeMap<&'static str, i32>,
}

impl Scenario {
    fn begin(seed: u64, kafka: &mut Kafka) -> Scenario {
        let mut rng = SplitMix64(seed);
        let config = GroupConfig {
            initial_rebalance_delay: Duration::from_millis(*rng.pick(&[0, 0, 3000])),
            members_max: *rng.pick(&[1, 2, i32::MAX as usize]),
            retention: Duration::from_secs(60),
            retention_check_interval: Duration::from_secs(600),
            ..GroupConfig::default()
        };
        let properties = format!(
            "group.initial.rebalance.delay.ms={}\ngroup.max.size={}\noffsets.retention.minutes=1\n",
            config.initial_rebalance_delay.as_millis(),
            config.members_max
        );
        let pair = CoordinatorPair::begin(seed, config, &properties, kafka);
        Scenario { rng, pair, ids: Vec::new(), generations: BTreeMap::new() }
    }

    fn event(&mut self, kafka: &mut Kafka, coverage: &mut Coverage) {
        let die = self.rng.below(100);
        let answers = match die {
            0..10 => {
                // Use odd durations, so that two deadlines rarely coincide.
                let milliseconds = if self.rng.one_in(6) { 70_001 } else { 1 + self.rng.below(9001) as i64 };
                self.pair.advance(milliseconds, kafka, coverage)
            }
            10 => self.pair.restart(kafka, coverage),
            11 => {
                let (name, id) = (self.topic(), self.topic_id());
                self.pair.log_event(format!("topic {name} {id} deleted"));
                let (topics, ours) = ([DeletedTopic { name: name.to_owned(), id }], &mut self.pair.ours);
                let mut answers = ours.shard.topics_deleted(&mut ours.log, &topics, ours.now);
                answers.extend(ours.commit());
                self.pair.compare(answers, kafka.topic_deleted(name, id.0), coverage)
            }
            62..65 => self.end_transaction(kafka, coverage),
            _ => match self.request(die) {
                Some(asked) => self.pair.request(asked, kafka, coverage),
                None => return,
            },
        };
        answers.iter().for_each(|answer| self.learn(answer));
    }

    fn end_transaction(&mut self, kafka: &mut Kafka, coverage: &mut Coverage) -> Vec<GroupResponse> {
        let (producer_id, committed) = (self.rng.below(PRODUCERS) as i64, !self.rng.one_in(3));
        self.pair.log_event(format!("transaction of {producer_id} ends, committed: {committed}"));
        let request = GroupRequest::EndTransaction {
            producer_id: producer_id.into(),
            producer_epoch: 0.into(),
            coordinator_epoch: 0,
            committed,
            version: 0,
        };
        let mut answers = self.pair.ours.request(&caller(0), request, "end");
        let of_end = answers.iter().position(|(handle, _)| handle == "end").expect("all is committed");
        assert_eq!(answers.remove(of_end).1.into_end_transaction(), ErrorCode::None);
        self.pair.compare(answers, kafka.end_transaction(producer_id, committed), coverage)
    }

    fn learn(&mut self, answer: &GroupResponse) {
        let GroupResponse::JoinGroup(join) = answer else { return };
        if !join.member_id.is_empty()
            && join.member_id != "nobody"
            && !self.ids.iter().any(|(id, _)| *id == join.member_id)
        {
            let instance = ["a", "b"].into_iter().find(|name| join.member_id.starts_with(&format!("{name}-")));
            self.ids.push((join.member_id.clone(), instance.map(str::to_owned)));
        }
        if join.error_code == 0 {
            // The response has no group id, so search all groups for the member.
            for group in GROUPS {
                if self.members(group).contains(&join.member_id) {
                    self.generations.insert(group, join.generation_id);
                }
            }
        }
    }
}
