//! The feature by which a node's registration says what its release of Ottla can do. It is never finalized, so every
//! controller, also Kafka's, accepts any range that begins at 0.

use std::ops::RangeInclusive;

use record::BrokerId;

use crate::Image;

pub const FEATURE: &str = "ottla.version";
/// From level 1 on, a broker reports its logs of leaderless partitions.
pub const LEVELS: RangeInclusive<i16> = 0..=BALANCING;
/// From this level on, a node takes part in healing, draining, balancing and maintenance.
const BALANCING: i16 = 2;

impl Image {
    /// The registered brokers and the `voters` that run Kafka or a release without balancing, ordered by id. A voter
    /// without any registration is among them, since nothing shows what it runs.
    pub fn nodes_without_balancing(&self, voters: impl IntoIterator<Item = BrokerId>) -> Vec<BrokerId> {
        let is_old_voter = |id: &BrokerId| match self.controllers.find(*id) {
            Some(controller) => !controller
                .features
                .iter()
                .any(|known| known.name == FEATURE && known.max_supported_version >= BALANCING),
            // The broker of a combined node is the same process, and its registration is checked below.
            None => self.brokers.find(*id).is_none(),
        };
        let mut nodes: Vec<BrokerId> = voters.into_iter().filter(is_old_voter).collect();
        let old_brokers = self
            .brokers
            .iter()
            .filter(|broker| broker.features.get(FEATURE).is_none_or(|levels| *levels.end() < BALANCING));
        nodes.extend(old_brokers.map(|broker| broker.id));
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}
