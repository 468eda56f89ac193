//! Starts the cluster of a plan: the nodes' configuration, the topics, and the clients of each feature.
use std::time::Duration;

use tier::format::HEAD_ITEMS_MAX;
use tier::simulated_store::HEAD_ITEMS_LIMIT;

use super::access_control::{self, Intruder};
use super::applications;
use super::coordinator_moves::CoordinatorMoves;
use super::health_check::HealthCheck;
use super::quotas::{self, GreedyProducer};
use super::remedies::HTTP_PORT_PREFIX;
use super::{Fault, Feature, Run, Timers};
use crate::clients::consumer_groups::GroupProtocol;
use crate::clients::transactions::INTERNAL_PARTITIONS;
use crate::clients::{registry, share_groups};
use crate::operator::hosts::Hardware;
use crate::operator::tiering::consumer::Consumer;
use crate::operator::tiering::group_offsets::GroupOffsets;
use crate::operator::tiering::log_model::RETENTION_MS;
use crate::operator::tiering::producer::Producer;
use crate::operator::tiering::record_deletion::RecordDeletion;
use crate::operator::tiering::tables::Tables;
use crate::operator::tiering::workloads::Workload;
use crate::operator::tiering::{EXPIRING, LOCAL_RETENTION, PLACES, SWITCHED, Scenario};
use crate::operator::write_history::{BUSY, COMPACTED, IDLE, PartitionName, TRANSACTIONAL};
use crate::operator::{Failure, HEALTHY_MAX, Operator, within};

pub const SHORT_SEGMENTS: &str = "internal.segment.bytes=4096 segment.ms=3000";
const FOURTH_BROKER: i32 = 4;
const DEFAULT_RETENTION_MS: i64 = 7 * 86_400_000;
/// With default timers a head changes once in minutes.
const DEFAULT_WATCH_INTERVAL: Duration = Duration::from_secs(10);
const SHORT_GROUP_TIMERS: [(&str, u32); 4] = [
    ("group.initial.rebalance.delay.ms", 300),
    ("group.share.min.record.lock.duration.ms", 1_000),
    ("group.share.record.lock.duration.ms", 3_000),
    ("group.streams.initial.rebalance.delay.ms", 300),
];

impl Run {
    pub(super) async fn start(&mut self, seed: u64) -> Result<(), Failure> {
        self.configure_nodes(seed);
        let operator = &self.scenario.operator;
        operator.hosts.all().into_iter().for_each(|node| operator.hosts.start(node));
        let is_complete = |it: &Operator| it.hosts.image().brokers.unfenced().count() == it.hosts.brokers().len();
        operator
            .until("no start", HEALTHY_MAX, |it| is_complete(it) && it.hosts.serving() == it.hosts.brokers())
            .await?;

        Box::pin(self.create_topics()).await?;
        if self.plan.has(Feature::Quotas) {
            for line in quotas::commands() {
                self.command(&line).await?;
            }
        }
        if self.plan.has(Feature::Acls) {
            for line in access_control::COMMANDS {
                self.command(line).await?;
            }
            access_control::drop_privileges(&self.scenario.operator.hosts);
        }
        self.until_brokers_have_metadata().await?;
        if self.plan.has_bucket() {
            Box::pin(self.scenario.watch_bucket()).await?;
        }

        for feature in self.plan.features.clone() {
            Box::pin(self.start_clients(feature)).await?;
        }
        if self.scenario.has_short_tier_timers {
            self.scenario.until_records_are_remote().await?;
        }
        self.until_health_passes().await
    }

    fn configure_nodes(&mut self, seed: u64) {
        let Self { plan, scenario, .. } = self;
        let hosts = scenario.operator.hosts.clone();
        // The limit belongs to the thread, which may have run another seed before.
        HEAD_ITEMS_LIMIT.set(HEAD_ITEMS_MAX);
        scenario.has_short_tier_timers = plan.has(Feature::Tiering) && plan.timers == Timers::Short;

        hosts.configure("share.coordinator.state.topic.num.partitions", INTERNAL_PARTITIONS);
        hosts.configure("ottla.http.listener", format!("{{ip}}:{HTTP_PORT_PREFIX}{{id}}"));
        if plan.has(Feature::Moves) {
            hosts.install(FOURTH_BROKER, Hardware::default());
        }
        if plan.faults.contains(&Fault::ReturnedRack) && !hosts.shape.has_racks {
            for broker in hosts.brokers() {
                hosts.install(broker, Hardware { rack: Some(format!("rack-{}", broker % 2)), ..Hardware::default() });
            }
        }
        if plan.has(Feature::Registry) || plan.has(Feature::Tables) {
            hosts.configure(registry::LISTENER.0, registry::LISTENER.1);
        }
        if plan.has(Feature::Acls) {
            access_control::configure(&hosts, &mut scenario.operator.chance);
        }
        if plan.has_bucket() {
            scenario.configure_store();
        }

        match plan.timers {
            Timers::Default => {
                hosts.use_defaults();
                scenario.user.model.set_retention_ms(DEFAULT_RETENTION_MS);
                scenario.bucket.watch_interval = DEFAULT_WATCH_INTERVAL;
            }
            Timers::Short => {
                SHORT_GROUP_TIMERS.iter().for_each(|(key, value)| hosts.configure(key, value));
                scenario.operator.mix_configs(seed, false);
                if plan.has_bucket() {
                    scenario.shorten_tier_timers();
                }
                if plan.has(Feature::Tables) {
                    Tables::prepare(&hosts, &scenario.bucket);
                }
            }
        }
    }

    /// Every seed has the same topics, and its features decide which of them get records.
    async fn create_topics(&mut self) -> Result<(), Failure> {
        for place in [BUSY[0], IDLE, TRANSACTIONAL, COMPACTED] {
            self.create_topic(place.0, &self.topic_configs(place)).await?;
        }
        Box::pin(self.scenario.operator.create_topics()).await?;
        for place in [EXPIRING, SWITCHED] {
            self.create_topic(place.0, &self.topic_configs(place)).await?;
        }
        Ok(())
    }

    pub(super) async fn create_topic(&mut self, name: &str, configs: &str) -> Result<(), Failure> {
        let Scenario { operator, user, .. } = &mut self.scenario;
        let partitions = PLACES.iter().filter(|place| place.0 == name).count().max(1) as i32;
        within!(operator, HEALTHY_MAX, user.create_topic(name, partitions, configs).await)
            .map_err(|why| operator.failure("a command fails", &why))
    }

    /// With default timers a topic has only the configs without which its feature would do nothing for a week.
    fn topic_configs(&self, place: PartitionName) -> String {
        let is_short = self.plan.timers == Timers::Short;
        let mut configs = match place {
            COMPACTED if is_short => "cleanup.policy=compact min.cleanable.dirty.ratio=0.01".to_owned(),
            COMPACTED => "cleanup.policy=compact max.compaction.lag.ms=1800000".to_owned(),
            EXPIRING if is_short => format!("retention.ms={RETENTION_MS}"),
            EXPIRING => String::new(),
            _ => "retention.ms=-1".to_owned(),
        };
        if self.plan.has(Feature::Tiering) && place != COMPACTED {
            configs += " remote.storage.enable=true ";
            configs += if is_short { LOCAL_RETENTION } else { "local.retention.ms=600000" };
        }
        if is_short {
            configs += &format!(" {SHORT_SEGMENTS}");
        }
        configs
    }

    async fn start_clients(&mut self, feature: Feature) -> Result<(), Failure> {
        let operator = &mut self.scenario.operator;
        match feature {
            Feature::IdempotentRecords => {
                self.add(Producer::new(IDLE));
                self.add(Consumer::default());
                self.add(HealthCheck);
                if !self.plan.has(Feature::Tables) {
                    self.add_busy_producers(&[]);
                }
            }
            Feature::PlainRecords => {
                self.add(Producer::new(EXPIRING).without_idempotence());
                self.add(Producer::new(SWITCHED).without_idempotence());
                self.add(RecordDeletion);
            }
            Feature::Compaction => self.add(Producer::new(COMPACTED)),
            Feature::Transactions => {
                self.add(Producer::new(TRANSACTIONAL));
                self.add(Producer::new(TRANSACTIONAL));
                self.add(GroupOffsets::default());
            }
            Feature::ClassicGroups => {
                self.applications.push(applications::group(operator, GroupProtocol::Classic).await)
            }
            Feature::ConsumerGroups => {
                self.applications.push(applications::group(operator, GroupProtocol::Consumer).await)
            }
            Feature::ShareGroups => {
                // These clients cost the most, so they are checked and stopped first.
                self.applications.insert(0, applications::share_groups(operator).await);
                self.scenario.configure(PartitionName(share_groups::TOPIC, 0), "retention.ms=-1").await?;
            }
            Feature::StreamsGroups => self.applications.push(applications::streams_group(operator).await),
            Feature::Acls => self.add(Intruder),
            Feature::Quotas => self.add(GreedyProducer),
            Feature::Registry => self.applications.insert(0, applications::registry(operator).await?),
            Feature::Tiering => self.add(Consumer::default()),
            Feature::Tables => {
                let mut tables = self.scenario.register_schemas().await?;
                tables.has_default_timers = self.plan.timers == Timers::Default;
                self.add_busy_producers(tables.schema_ids_of(BUSY[0]));
                for workload in tables.workloads() {
                    self.scenario.workloads.add(&mut self.scenario.user, workload);
                }
            }
            Feature::Moves => self.add(CoordinatorMoves::default()),
        }
        Ok(())
    }

    fn add_busy_producers(&mut self, schema_ids: &[i32]) {
        self.add(Producer::new(BUSY[0]).with_schemas(schema_ids));
        self.add(Producer::new(BUSY[1]).with_schemas(schema_ids));
    }

    fn add(&mut self, workload: impl Workload + 'static) {
        self.scenario.workloads.add(&mut self.scenario.user, Box::new(workload));
    }

    /// Waits until all brokers have applied what the commands so far have changed.
    pub(super) async fn until_brokers_have_metadata(&mut self) -> Result<(), Failure> {
        // A separate controller responds before any broker has the change.
        self.scenario.operator.pause(500..600).await;

        let operator = &self.scenario.operator;
        let newest = operator.hosts.image().position.offset;
        let has_it = |broker| operator.hosts.controller(broker).is_some_and(|it| it.image().position.offset >= newest);
        operator.until("a broker lacks metadata", HEALTHY_MAX, |it| it.hosts.brokers().into_iter().all(has_it)).await
    }
}
