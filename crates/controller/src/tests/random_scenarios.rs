//! Randomized cluster scenarios: brokers register and fail, leaders change ISRs, and admins reassign partitions.

use std::time::Duration;

use env::Rng;
use metadata::{Partition, PartitionId, directory_id};
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::alter_partition_request as alter;
use protocol::assign_replicas_to_dirs_request as assign;
use protocol::clear_elr_record::ClearElrRecord;
use protocol::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::create_topics_request::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use protocol::incremental_alter_configs_request as configs;
use protocol::unregister_broker_request::UnregisterBrokerRequest;
use protocol::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use protocol::{Request, Uuid};
use record::BrokerId;

use super::kafka_process::{Kafka, OurDecision};
use super::test_controller::{TestController, directories, heartbeat, registration};
use super::{invariants, kafka_process, older_kafka};
use crate::brokers::{self, OldProcess};
use crate::configs::{RequestOrigin, alter_incrementally};
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;
use crate::controller_state::tests::SeededRng;
use crate::mutation_quota::MutationQuota;
use crate::partitions::can_lead;
use crate::{features, partitions, producer_ids, topics};

const BROKERS: i32 = 5;
const STEPS: usize = 150;

struct Scenario<'k> {
    world: TestController,
    rng: SeededRng,
    incarnations: u64,
    kafka: Option<&'k mut Kafka>,
}

impl Scenario<'_> {
    fn below(&self, bound: usize) -> usize {
        (self.rng.next_u64() % bound.max(1) as u64) as usize
    }

    fn one_in(&self, times: usize) -> bool {
        self.below(times) == 0
    }

    fn broker(&self) -> BrokerId {
        BrokerId(1 + self.below(BROKERS as usize) as i32)
    }

    fn some_brokers(&self, count: usize) -> Vec<i32> {
        let mut all: Vec<i32> = (1..=BROKERS).collect();
        (0..count.min(all.len())).map(|_| all.remove(self.below(all.len()))).collect()
    }

    fn topic(&self) -> Option<String> {
        let topics = &self.world.state.image.topics;
        topics.iter().nth(self.below(topics.len())).map(|topic| topic.name.to_string())
    }

    fn partition(&self) -> Option<(String, PartitionId, Partition)> {
        let name = self.topic()?;
        let topic = self.world.state.image.topics.by_name(&name)?;
        let (index, partition) = topic.partitions.iter().nth(self.below(topic.partitions.len()))?;
        Some((name, (topic.id, index), (**partition).clone()))
    }

    /// Runs an operation on our controller only. Kafka just replays its records.
    fn execute<A>(&mut self, decide: impl Fn(&ControllerState) -> Decision<A>) -> A {
        let before = self.world.state.image.clone();
        let response = self.world.execute(decide(&self.world.state));
        if let Some(kafka) = &mut self.kafka {
            kafka.replay(&self.world.written);
        }
        invariants::check(&self.world.state, &before);
        older_kafka::check_record_versions(&self.world.state.image, &self.world.written);
        response
    }

    /// Sends a request to this controller and to Kafka's.
    fn send<Q: Request>(
        &mut self,
        request: &Q,
        decide: impl Fn(&ControllerState, &Q) -> Decision<Q::Response>,
        code: impl Fn(&Q::Response) -> i16,
    ) -> Q::Response {
        if let Some(kafka) = &mut self.kafka {
            kafka.request(&self.world.state, request);
        }
        let before = self.world.state.image.clone();
        let response = self.execute(|state| decide(state, request));
        if let Some(kafka) = &mut self.kafka {
            let after = &self.world.state;
            kafka.compare(OurDecision { request, response: &response, code: code(&response), before: &before, after });
        }
        response
    }

    /// Runs a periodic task in this controller and in Kafka's.
    fn task<A>(
        &mut self,
        name: &'static str,
        broker: Option<BrokerId>,
        decide: impl Fn(&ControllerState) -> Decision<A>,
    ) {
        if let Some(kafka) = &mut self.kafka {
            kafka.request_task(&self.world.state, name, broker);
        }
        let before = self.world.state.image.clone();
        self.execute(decide);
        if let Some(kafka) = &mut self.kafka {
            kafka.compare_task(name, &before, &self.world.state);
        }
    }

    fn step(&mut self) {
        match self.below(40) {
            0..=5 => self.register(),
            6..=14 => self.heartbeat(),
            15..=22 => self.alter_partition(),
            23 | 24 => self.elect(),
            25..=27 => self.reassign(),
            28 | 29 => self.assign(),
            30 => self.unregister(),
            31 | 32 => self.alter_topics(),
            33 => self.alter_configs(),
            34 => self.expire_sessions(),
            35 => self.task("electPreferred", None, partitions::elect_preferred),
            36 => self.task("electUnclean", None, partitions::elect_uncleanly),
            37 => self.suspect(),
            38 if self.one_in(4) => self.update_features(),
            _ => self.allocate_ids(),
        }
    }

    fn register(&mut self) {
        let broker = self.broker();
        let known = self.world.state.image.brokers.find(broker);
        let previous = known.map_or(-1, |known| if self.one_in(2) { known.epoch } else { -1 });
        if !self.one_in(4) || known.is_some_and(|known| known.in_controlled_shutdown) {
            self.incarnations += 1;
        }
        let mut request = registration(broker, self.incarnations, previous);
        // Only a new incarnation can have fewer log directories; the same process repeats its earlier request.
        if self.one_in(4) && known.is_none_or(|known| known.incarnation != request.incarnation_id) {
            request.log_dirs.truncate(1);
        }
        self.send(
            &request,
            |state, request| brokers::register(state, request, OldProcess::MaybeAlive),
            |response| response.error_code,
        );
    }

    fn heartbeat(&mut self) {
        let broker = self.broker();
        let mut request = heartbeat(&self.world, broker);
        request.want_fence = self.one_in(12);
        request.want_shut_down = self.one_in(6);
        if self.world.state.image.brokers.find(broker).is_some_and(|known| known.in_controlled_shutdown) {
            // A broker cannot cancel its controlled shutdown, only restart.
            (request.want_fence, request.want_shut_down) = (false, true);
        }
        if self.one_in(8) {
            request.current_metadata_offset -= self.below(20) as i64;
        }
        if self.one_in(10) {
            request.broker_epoch -= 1;
        }
        let known = self.world.state.image.brokers.find(broker);
        if self.one_in(8) && known.is_some_and(|known| known.directories.len() > 1 && !known.fenced) {
            request.offline_log_dirs = directories(broker)[..1].to_vec();
        }
        if self.one_in(8) {
            request.cordoned_log_dirs = Some(directories(broker)[self.below(3).min(1)..].to_vec());
        }
        let (epoch, now) = (request.broker_epoch, self.world.state.now);
        self.world.state.sessions.on_heartbeat(broker, epoch, &self.world.state.image, now);
        if self.send(&request, brokers::heartbeat, |response| response.error_code).should_shut_down {
            // Unlike Kafka, we end the session as soon as a broker may shut down, so end it in Kafka too.
            assert!(!self.world.state.sessions.is_live(broker, epoch, now));
            self.task("fence", Some(broker), |state| brokers::suspect(state, broker, epoch));
        }
    }

    fn alter_partition(&mut self) {
        let Some((_, (topic, index), partition)) = self.partition() else { return };
        let leader = partition.leader.filter(|_| !self.one_in(20)).unwrap_or_else(|| self.broker());
        let brokers = &self.world.state.image.brokers;
        let epoch = |broker: BrokerId| brokers.find(broker).map_or(-1, |known| known.epoch);
        let mut isr: Vec<BrokerId> =
            partition.replicas.iter().copied().filter(|broker| *broker == leader || !self.one_in(3)).collect();
        if !self.one_in(6) {
            isr.retain(|broker| brokers.is_active(*broker));
        }
        let is_recovering = self.one_in(12);
        let member = |broker: BrokerId| alter::BrokerState {
            broker_id: broker.value(),
            broker_epoch: if self.one_in(20) { -1 } else { epoch(broker) - i64::from(self.one_in(40)) },
            ..Default::default()
        };
        let off = |epoch: i32| if self.one_in(20) { epoch + self.below(3) as i32 - 1 } else { epoch };
        let wanted = alter::PartitionData {
            partition_index: index,
            leader_epoch: off(partition.leader_epoch.value()),
            new_isr_with_epochs: isr.into_iter().map(member).collect(),
            leader_recovery_state: i8::from(is_recovering),
            partition_epoch: off(partition.partition_epoch),
            ..Default::default()
        };
        let topic = alter::TopicData { topic_id: Uuid(topic.0), partitions: vec![wanted], ..Default::default() };
        let request = alter::AlterPartitionRequest {
            broker_id: leader.value(),
            broker_epoch: epoch(leader) - i64::from(self.one_in(30)),
            topics: vec![topic],
            ..Default::default()
        };
        self.send(&request, partitions::alter, |response| response.error_code);
    }

    fn elect(&mut self) {
        let Some((topic, (_, index), _)) = self.partition() else { return };
        let named = vec![TopicPartitions { topic, partitions: vec![index], ..Default::default() }];
        let topic_partitions = (!self.one_in(4)).then_some(named);
        let election_type = self.below(2) as i8;
        let request = ElectLeadersRequest { election_type, topic_partitions, ..Default::default() };
        self.send(&request, partitions::elect, |response| response.error_code);
    }

    fn reassign(&mut self) {
        let Some((name, (_, partition_index), partition)) = self.partition() else { return };
        let count = if self.one_in(4) { 1 + self.below(4) } else { partition.replicas.len() };
        let image = &self.world.state.image;
        let may_lead = |broker: &BrokerId| !partition.adding.contains(broker) && can_lead(image, &partition, *broker);
        let may_cancel = partition.is_reassigning() && partition.replicas.iter().any(may_lead);
        let brokers = self.some_brokers(count);
        let replicas = (!(may_cancel && self.one_in(2))).then_some(brokers);
        let wanted = ReassignablePartition { partition_index, replicas, ..Default::default() };
        let request = AlterPartitionReassignmentsRequest {
            allow_replication_factor_change: !self.one_in(3),
            topics: vec![ReassignableTopic { name, partitions: vec![wanted], ..Default::default() }],
            ..Default::default()
        };
        self.send(&request, partitions::reassign, |response| response.error_code);
    }

    fn assign(&mut self) {
        let Some((_, (topic, partition_index), partition)) = self.partition() else { return };
        let broker = partition.replicas[self.below(partition.replicas.len())];
        let of_broker = directories(broker);
        let id = *[of_broker[0], of_broker[1], of_broker[1], directory_id::LOST, directory_id::UNASSIGNED]
            .get(self.below(5))
            .expect("there are five");
        let partitions = vec![assign::PartitionData { partition_index, ..Default::default() }];
        let topics = vec![assign::TopicData { topic_id: Uuid(topic.0), partitions, ..Default::default() }];
        let request = assign::AssignReplicasToDirsRequest {
            broker_id: broker.value(),
            broker_epoch: self.world.state.image.brokers.find(broker).map_or(-1, |known| known.epoch),
            directories: vec![assign::DirectoryData { id, topics, ..Default::default() }],
            ..Default::default()
        };
        self.send(&request, partitions::assign, |response| response.error_code);
    }

    fn unregister(&mut self) {
        let broker_id = self.broker().value();
        let request = UnregisterBrokerRequest { broker_id, ..Default::default() };
        self.send(&request, brokers::unregister, |response| response.error_code);
    }

    fn alter_topics(&mut self) {
        let topics = &self.world.state.image.topics;
        match (self.below(8), self.topic()) {
            (0, Some(name)) if topics.len() > 2 => {
                let request = DeleteTopicsRequest { topics: topics::delete_by_name([name]), ..Default::default() };
                self.execute(|state| topics::delete(state, &request, &MutationQuota::default()));
            }
            (1, Some(name)) => {
                let count = topics.by_name(&name).map_or(0, |topic| topic.partitions.len()) as i32 + 1;
                let topics = vec![CreatePartitionsTopic { name, count, ..Default::default() }];
                let request = CreatePartitionsRequest { topics, ..Default::default() };
                self.execute(|state| topics::create_partitions(state, &request, &MutationQuota::default()));
            }
            _ if topics.len() < 6 => {
                let config = |(name, value): (&str, String)| CreatableTopicConfig {
                    name: name.into(),
                    value: Some(value),
                    ..Default::default()
                };
                let all = [
                    ("min.insync.replicas", (1 + self.below(3)).to_string()),
                    ("unclean.leader.election.enable", self.one_in(3).to_string()),
                    ("durability", "relaxed".into()),
                ];
                let topic = CreatableTopic {
                    name: format!("topic-{}", self.rng.next_u64() % 1000),
                    num_partitions: 1 + self.below(4) as i32,
                    replication_factor: 1 + self.below(3) as i16,
                    configs: all.into_iter().filter(|_| self.one_in(2)).map(config).collect(),
                    ..Default::default()
                };
                let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
                self.execute(|state| topics::create(state, &request, &MutationQuota::default()));
            }
            _ => {}
        }
    }

    fn alter_configs(&mut self) {
        let (resource_type, resource_name) = match self.topic() {
            Some(topic) if !self.one_in(4) => (2, topic),
            _ => (4, String::new()),
        };
        let (name, value) = match self.one_in(2) {
            true => ("min.insync.replicas", (1 + self.below(3)).to_string()),
            false => ("unclean.leader.election.enable", self.one_in(2).to_string()),
        };
        let config = configs::AlterableConfig { name: name.into(), value: Some(value), ..Default::default() };
        let clear_elr = ClearElrRecord { topic_name: resource_name.clone(), ..Default::default() };
        let resource =
            configs::AlterConfigsResource { resource_type, resource_name, configs: vec![config], ..Default::default() };
        let request = configs::IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let before = self.world.state.image.clone();
        self.execute(|state| alter_incrementally(state, &request, RequestOrigin::Broker));
        invariants::check_config_change(&self.world.state, &before);
        // Controllers of Kafka and of older releases clear every ELR here, and this one must go on from that state too.
        let has_elr = before.metadata_version().has_eligible_leader_replicas();
        let is_written = name == crate::controller_state::MIN_ISR && !self.world.written.is_empty();
        if has_elr && is_written && self.incarnations.is_multiple_of(2) {
            self.execute(|state| {
                let mut draft = ImageDraft::of(&state.image);
                draft.push(clear_elr.clone());
                Decision { draft, response: (), note: None }
            });
        }
    }

    fn expire_sessions(&mut self) {
        self.world.pass(Duration::from_secs(1 + self.below(8) as u64));
        let next =
            |world: &TestController| world.state.sessions.next_to_end().filter(|(_, end)| *end <= world.state.now);
        while let Some((broker, _)) = next(&self.world) {
            self.task("fence", Some(broker), brokers::sweep);
        }
    }

    fn suspect(&mut self) {
        let broker = self.broker();
        let epoch = self.world.state.image.brokers.find(broker).map_or(-1, |known| known.epoch);
        self.task("fence", Some(broker), |state| brokers::suspect(state, broker, epoch));
    }

    fn update_features(&mut self) {
        if !self.world.state.image.metadata_version().has_eligible_leader_replicas() {
            return;
        }
        let present = self.world.state.is_elr_enabled();
        let update = FeatureUpdateKey {
            feature: crate::controller_state::ELIGIBLE_LEADER_REPLICAS.into(),
            max_version_level: i16::from(!present),
            upgrade_type: if present { 2 } else { 1 },
            ..Default::default()
        };
        let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
        let response = self.execute(|state| features::update(state, &request, 2));
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    }

    fn allocate_ids(&mut self) {
        let broker = self.broker();
        let request = protocol::allocate_producer_ids_request::AllocateProducerIdsRequest {
            broker_id: broker.value(),
            broker_epoch: self.world.state.image.brokers.find(broker).map_or(-1, |known| known.epoch),
            ..Default::default()
        };
        self.send(&request, producer_ids::allocate, |response| response.error_code);
    }
}

fn run(seed: u64, kafka: Option<&mut Kafka>) -> TestController {
    run_in(TestController::new(), seed, kafka)
}

pub fn run_in(world: TestController, seed: u64, kafka: Option<&mut Kafka>) -> TestController {
    let mut scenario = Scenario { world, rng: SeededRng(seed.into()), incarnations: 0, kafka };
    let first = scenario.world.written.clone();
    if let Some(kafka) = &mut scenario.kafka {
        kafka.begin(&scenario.world.state, &first);
    }
    for broker in (1..=BROKERS).map(BrokerId) {
        scenario.incarnations += 1;
        let request = registration(broker, scenario.incarnations, -1);
        scenario.send(
            &request,
            |m, request| brokers::register(m, request, OldProcess::MaybeAlive),
            |response| response.error_code,
        );
        let request = heartbeat(&scenario.world, broker);
        let (epoch, now) = (request.broker_epoch, scenario.world.state.now);
        scenario.world.state.sessions.on_heartbeat(broker, epoch, &scenario.world.state.image, now);
        scenario.send(&request, brokers::heartbeat, |response| response.error_code);
    }
    for _ in 0..3 {
        scenario.alter_topics();
    }
    for _ in 0..STEPS {
        scenario.step();
    }
    scenario.world.check_read_back();
    scenario.world
}

#[test]
fn whatever_happens_the_rules_hold_and_every_record_can_be_read_back() {
    let mut partitions = 0;
    for seed in 0..400 {
        let failed = std::panic::catch_unwind(|| run(seed, None));
        let Ok(world) = failed else { panic!("seed {seed}") };
        partitions += world.state.image.topics.partitions_count();
    }
    assert!(partitions > 1000, "{partitions} partitions are left");
}

#[test]
fn kafka_decides_the_same_and_can_replay_whatever_we_write() {
    let Some(mut kafka) = kafka_process::start() else { return };
    let seeds = std::env::var("OTTLA_ORACLE_SEEDS").map_or(80, |seeds| seeds.parse().expect("a number"));
    for seed in 0..seeds {
        let world = run(seed, Some(&mut kafka));
        kafka.compare_image(&world.state.image);
    }
    let alike = kafka.finish();
    println!("decided alike: {alike:#?}");
}
