//! The table of all defaults that differ from Kafka's, for `ottla server` and for `ottla dev`. The documentation is
//! generated from it, and `ottla dev` takes its values from it.

/// The set of defaults that the node starts with.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Profile {
    /// `ottla dev`: a single local node for application developers.
    Dev,
    /// `ottla server`: Kafka's defaults.
    Server,
    /// `ottla server` on the files that Strimzi has generated. No variable sets a key, as in Strimzi's own image.
    Strimzi,
}

/// One key whose default differs from Kafka's.
#[derive(Clone, Copy, Debug)]
pub struct Deviation {
    pub name: &'static str,
    pub kafka: &'static str,
    /// The default of `ottla server`, or `None` if it is Kafka's.
    pub server: Option<&'static str>,
    /// The default of `ottla dev`, or `None` if it is the same as that of `ottla server`.
    pub dev: Option<&'static str>,
    pub why: &'static str,
}

const fn always(name: &'static str, kafka: &'static str, server: &'static str, why: &'static str) -> Deviation {
    Deviation { name, kafka, server: Some(server), dev: None, why }
}

const fn dev(name: &'static str, kafka: &'static str, dev: &'static str, why: &'static str) -> Deviation {
    Deviation { name, kafka, server: None, dev: Some(dev), why }
}

pub const DEVIATIONS: &[Deviation] = &[
    always("controller.listener.names", "required", "", "a single node needs no controller listener"),
    always("follower.fetch.last.tiered.offset.enable", "false", "true", "a new replica copies only what is not tiered"),
    always("log.durability", "as relaxed", "flush", "an acknowledged record survives a loss of power"),
    always("node.id", "required", "1", "a single node needs no id"),
    always("process.roles", "required", "broker,controller", "a node has both roles unless you say otherwise"),
    dev("group.initial.rebalance.delay.ms", "3000", "0", "a consumer that you start reads at once"),
    dev("listeners", "PLAINTEXT://:9092", "PLAINTEXT://localhost:9092", "other hosts cannot reach it"),
    dev("log.dirs", "null (log.dir: /tmp/kafka-logs)", "./ottla-data", "the data is where you started it"),
    dev("offsets.topic.replication.factor", "3", "1", "there is one node"),
    dev("ottla.proxy.listener", "no such key", "127.0.0.1:8082", "curl can produce and consume"),
    dev("ottla.registry.listener", "no such key", "127.0.0.1:8081", "serializers look for a schema registry there"),
    dev("share.coordinator.state.topic.min.isr", "2", "1", "there is one node"),
    dev("share.coordinator.state.topic.replication.factor", "3", "1", "there is one node"),
    dev("transaction.state.log.min.isr", "2", "1", "there is one node"),
    dev("transaction.state.log.replication.factor", "3", "1", "there is one node"),
];

impl Profile {
    /// The values that this profile sets. Every other configuration source overrides them.
    pub(crate) fn values(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let is_dev = self == Profile::Dev;
        DEVIATIONS.iter().filter(move |_| is_dev).filter_map(|deviation| Some((deviation.name, deviation.dev?)))
    }
}
