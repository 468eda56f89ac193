//! Starts both clusters, the topics of the source, and the applications.
use protocol::find_coordinator_request::FindCoordinatorRequest;
use sim_cluster::LINK_CONFIG_DIR;
use tier::format::HEAD_ITEMS_MAX;
use tier::simulated_store::HEAD_ITEMS_LIMIT;

use super::applications::Applications;
use super::consumer::Consumer;
use super::plan::Feature;
use super::processor::{PROCESSORS, Processor};
use super::producer::{Producer, ProducerKind};
use super::schema_writer::SchemaWriter;
use super::site_client::{COORDINATORS, SiteClient};
use super::standby_readers::{IDLE_GROUP, IDLE_GROUP_OFFSET, Prober, Reader};
use super::{INPUT, LATE, LINK, MIXED, OUTPUTS, PLACES, PLAIN, Scenario, Site, WAIT_MAX};
use crate::clients::registry;
use crate::operator::client::FIND_COORDINATOR_VERSION;
use crate::operator::features::access_control;
use crate::operator::tiering::LOCAL_RETENTION;
use crate::operator::tiering::bucket_checks::Bucket;
use crate::operator::write_history::{COMPACTED, IDLE, OFFSETS, PartitionName, TRANSACTION_STATE, TRANSACTIONAL};
use crate::operator::{Failure, within};

const TIER_KEYS: [(&str, &str); 5] = [
    ("ottla.tier.url", "s3://bucket"),
    ("ottla.tier.lease.ms", "3000"),
    ("ottla.tier.lag.max.ms", "1500"),
    ("ottla.tier.delete.delay.ms", "8000"),
    ("remote.log.manager.task.interval.ms", "500"),
];

impl Scenario {
    pub(super) async fn start(&mut self, seed: u64) -> Result<(), Failure> {
        // The limit belongs to the thread, which may have run another seed before.
        HEAD_ITEMS_LIMIT.set(HEAD_ITEMS_MAX);
        for site in Site::BOTH {
            self.configure(site, seed);
            let hosts = self.hosts(site);
            hosts.all().into_iter().for_each(|node| hosts.start(node));
        }
        self.network().heal();

        for site in Site::BOTH {
            let mut client = self.client(site);
            within!(self, WAIT_MAX, create_internal_topics(&mut client).await)
                .map_err(|why| Failure::new("no start", why))?;
        }
        for place in PLACES.into_iter().filter(|place| place.1 == 0 && *place != LATE) {
            self.command(self.active, &self.topic_creation(place)).await?;
        }
        for line in access_control::COMMANDS.iter().filter(|_| self.plan.has(Feature::Acls)) {
            self.command(self.active, line.trim_start_matches("ottla ")).await?;
        }

        let mut client = self.client(self.active);
        within!(self, WAIT_MAX, client.commit_offset(IDLE_GROUP, IDLE, IDLE_GROUP_OFFSET).await)
            .map_err(|error| Failure::new("no start", error.to_string()))?;

        // The readers run until the end, so nobody needs their handle.
        let readers = self.applications.another(&self.history);
        for site in Site::BOTH {
            readers.start("reader", site, Reader::default(), &mut self.chance);
            readers.start("prober", site, Prober, &mut self.chance);
        }
        self.start_applications();
        within!(self, WAIT_MAX, self.applications.check_worked()).map_err(|why| Failure::new("no start", why))
    }

    fn configure(&mut self, site: Site, seed: u64) {
        self.operators[site as usize].mix_configs(seed + site as u64, false);
        let hosts = self.hosts(site).clone();
        hosts.configure("offsets.topic.num.partitions", COORDINATORS);
        hosts.configure("transaction.state.log.num.partitions", COORDINATORS);
        hosts.configure("share.coordinator.state.topic.num.partitions", COORDINATORS);
        hosts.configure("ottla.link.config.dir", LINK_CONFIG_DIR);

        let mut properties = format!("bootstrap.servers={}\n", self.hosts(site.other()).all_addresses());
        if self.plan.has(Feature::Acls) {
            access_control::configure(&hosts, &mut self.chance);
            properties += &access_control::properties_of_admin();
        }
        hosts.write_link_file(LINK, &properties);

        if self.plan.has(Feature::Registry) {
            hosts.configure(registry::LISTENER.0, registry::LISTENER.1);
        }
        if self.plan.has(Feature::Tiering) {
            let store = Bucket::new(&self.world, self.chance.next_u64()).store;
            hosts.use_store(&store, site.name());
            TIER_KEYS.iter().for_each(|(key, value)| hosts.configure(key, value));
            self.stores.push(store);
        }
    }

    /// The command that creates the topic of a partition.
    pub(super) fn topic_creation(&self, place: PartitionName) -> String {
        let mut configs = vec!["segment.ms=3000"];
        if place == COMPACTED && self.plan.has(Feature::Compaction) {
            configs.extend(["cleanup.policy=compact", "min.cleanable.dirty.ratio=0.01"]);
        } else {
            configs.push("retention.ms=-1");
            configs.extend(self.tier_configs());
        }

        let partitions = PLACES.iter().filter(|other| other.0 == place.0).count();
        format!(
            "topic create {} --if-not-exists --partitions {partitions} --config {}",
            place.0,
            configs.join(" --config ")
        )
    }

    pub(super) fn tier_configs(&self) -> Vec<&'static str> {
        if self.plan.has(Feature::Tiering) { vec!["remote.storage.enable=true", LOCAL_RETENTION] } else { Vec::new() }
    }

    pub(super) fn start_applications(&mut self) {
        let applications = self.applications.clone();
        let site = self.active;
        self.start_writers(&applications, site, self.plan.has(Feature::Purging));

        let chance = &mut self.chance;
        applications.start("consumer like Java's", site, Consumer::new(PLAIN, true), chance);
        applications.start("consumer like librdkafka's", site, Consumer::new(MIXED, false), chance);
        if self.plan.has(Feature::Registry) {
            applications.start("schema writer", site, SchemaWriter, chance);
        }
    }

    pub(super) fn start_writers(&mut self, applications: &Applications, site: Site, purges_input: bool) {
        let chance = &mut self.chance;
        for (name, kind) in [("lasting producer", ProducerKind::Lasting), ("new producer", ProducerKind::Restarting)] {
            applications.start(name, site, Producer::new(&[PLAIN, MIXED, INPUT, INPUT, COMPACTED], kind), chance);
        }

        let first = Processor::new(PROCESSORS[0], &[TRANSACTIONAL, MIXED, OUTPUTS[0], COMPACTED], purges_input);
        applications.start("first processor", site, first, chance);
        let second = Processor::new(PROCESSORS[1], &[OUTPUTS[1], OUTPUTS[0], MIXED], false);
        applications.start("second processor", site, second, chance);
    }
}

/// Succeeds once all brokers serve, and the topics of the coordinators exist.
async fn create_internal_topics(client: &mut SiteClient) -> Result<(), String> {
    if client.hosts.image().brokers.unfenced().count() < client.hosts.brokers().len() {
        return Err("a broker has not started".to_owned());
    }

    for (key_type, place) in [(0, OFFSETS), (1, TRANSACTION_STATE)] {
        let request =
            FindCoordinatorRequest { key_type, coordinator_keys: vec!["any".to_owned()], ..Default::default() };
        let broker = client.client.any_broker();
        client.client.call(broker, &request, FIND_COORDINATOR_VERSION).await.map_err(|error| error.to_string())?;
        client.partition(place).map_err(|error| format!("{place}: {error}"))?;
    }
    Ok(())
}
