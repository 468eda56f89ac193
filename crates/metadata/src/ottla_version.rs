//! The feature by which a node's registration says what its release of Ottla can do. It is never finalized, so every
//! controller, also Kafka's, accepts any range that begins at 0.

use std::ops::RangeInclusive;

use record::BrokerId;

use crate::{Broker, Image};

pub const FEATURE: &str = "ottla.version";
/// From level 1 on, a broker reports its logs of leaderless partitions.
pub const LEVELS: RangeInclusive<i16> = 0..=LINKS;
/// From this level on, a node takes part in healing, draining, balancing and maintenance.
const BALANCING: i16 = 2;
/// From this level on, a node protects the topic that the schema registry owns.
const SCHEMA_REGISTRY: i16 = 3;
/// From this level on, a node knows tiered topics, backups and tables.
const TIERING: i16 = 4;
/// From this level on, a node reads version 2 of the bucket's format, and takes part in the restore of a topic.
const TOPIC_RESTORES: i16 = 5;
/// From this level on, a node knows topics that demand schemas, and tables with partitions or a retention.
const VALIDATION_AND_PARTITIONING: i16 = 6;
/// From this level on, a node knows cluster links.
pub const LINKS: i16 = 7;

impl Broker {
    pub fn supports_tiering(&self) -> bool {
        self.features.get(FEATURE).is_some_and(|levels| *levels.end() >= TIERING)
    }
}

impl Image {
    /// The registered brokers and the `voters` that run Kafka or a release without balancing, ordered by id. A voter
    /// without any registration is among them, since nothing shows what it runs.
    pub fn nodes_without_balancing(&self, voters: impl IntoIterator<Item = BrokerId>) -> Vec<BrokerId> {
        self.nodes_below(BALANCING, voters.into_iter().collect())
    }

    /// Like [`Self::nodes_without_balancing`], for the schema registry.
    pub fn nodes_without_schema_registry(&self, voters: impl IntoIterator<Item = BrokerId>) -> Vec<BrokerId> {
        self.nodes_below(SCHEMA_REGISTRY, voters.into_iter().collect())
    }

    /// Like [`Self::nodes_without_balancing`], for tiered storage and tables.
    pub fn nodes_without_tiering(&self, voters: impl IntoIterator<Item = BrokerId>) -> Vec<BrokerId> {
        self.nodes_below(TIERING, voters.into_iter().collect())
    }

    /// Like [`Self::nodes_without_balancing`], for the restore of a topic and version 2 of the bucket's format.
    pub fn nodes_without_topic_restores(&self, voters: impl IntoIterator<Item = BrokerId>) -> Vec<BrokerId> {
        self.nodes_below(TOPIC_RESTORES, voters.into_iter().collect())
    }

    /// Like [`Self::nodes_without_balancing`], for topics that demand schemas, and tables with partitions or a retention.
    pub fn nodes_without_validation_and_partitioning(
        &self,
        voters: impl IntoIterator<Item = BrokerId>,
    ) -> Vec<BrokerId> {
        self.nodes_below(VALIDATION_AND_PARTITIONING, voters.into_iter().collect())
    }

    /// Like [`Self::nodes_without_balancing`], for cluster links.
    pub fn nodes_without_links(&self, voters: impl IntoIterator<Item = BrokerId>) -> Vec<BrokerId> {
        self.nodes_below(LINKS, voters.into_iter().collect())
    }

    fn nodes_below(&self, level: i16, voters: Vec<BrokerId>) -> Vec<BrokerId> {
        let is_old_voter = |id: &BrokerId| match self.controllers.find(*id) {
            Some(controller) => {
                !controller.features.iter().any(|known| known.name == FEATURE && known.max_supported_version >= level)
            }
            // The broker of a combined node is the same process, and its registration is checked below.
            None => self.brokers.find(*id).is_none(),
        };
        let mut nodes: Vec<BrokerId> = voters.into_iter().filter(is_old_voter).collect();
        let old_brokers = self
            .brokers
            .iter()
            .filter(|broker| broker.features.get(FEATURE).is_none_or(|levels| *levels.end() < level));
        nodes.extend(old_brokers.map(|broker| broker.id));
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}
