//! Judges the cluster's mode, the releases of its nodes, and its finalized features.
use client::admin::takeover::kafka_release;
use metadata::MetadataVersion;
use metadata::supported_features::{FEATURES, GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};

use super::description::{Description, NodeConfigs, NodeVersions};
use super::findings::Findings;
use super::findings::Grade::{Blocks, Differs, Unchecked};

/// The level of `metadata.version` that Kafka 3.9 has introduced. No cluster below it is taken over.
const FLOOR: i16 = 21;
/// The highest levels that Kafka 4.0 and 4.1 support.
const KAFKA_4: i16 = 25;
const KAFKA_4_1: i16 = 27;

const MIRROR: &str = "or copy the cluster with MirrorMaker 2 (docs/migration.md).";

/// Names the software that a node runs.
pub(super) fn release(versions: &NodeVersions) -> String {
    match versions.metadata_version_max {
        _ if versions.is_ottla => "Ottla".to_owned(),
        _ if versions.uses_zookeeper => "Kafka with ZooKeeper".to_owned(),
        None => "an unknown release".to_owned(),
        Some(level) => format!("Kafka {}", kafka_release(level)),
    }
}

pub(super) fn zookeeper_mode(findings: &mut Findings, node: Option<i32>) {
    let remedy = format!("Migrate the cluster to KRaft with Kafka 3.9 and finalize that, {MIRROR}");
    findings
        .add(Blocks, "zookeeper", "The cluster runs in ZooKeeper mode, and Ottla speaks only KRaft.", &remedy)
        .on(node);
}

pub(super) fn judge(cluster: &Description, findings: &mut Findings) {
    let mut is_kraft = true;
    for (id, versions) in cluster.versions() {
        let node = id.and_then(|id| cluster.nodes.get(&id));
        let migration = node.and_then(|node| node.configs.as_ref()?.value("zookeeper.metadata.migration.enable"));
        if versions.is_migrating || migration.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            let message = "The migration from ZooKeeper is not finalized.";
            let remedy = "Finish it, and restart each node without zookeeper.metadata.migration.enable.";
            findings.add(Blocks, "zookeeper-migration", message, remedy).on(id);
        }
        match versions.metadata_version_max {
            _ if versions.is_ottla => {}
            _ if versions.uses_zookeeper => {
                is_kraft = false;
                zookeeper_mode(findings, id);
            }
            None | Some(..FLOOR) => {
                let message =
                    format!("The software is {}, and a takeover needs Kafka 3.9 or later.", release(versions));
                let remedy = format!("Upgrade every node to Kafka 3.9 or later by a rolling restart, {MIRROR}");
                findings.add(Blocks, "old-release", &message, &remedy).on(id);
            }
            Some(..KAFKA_4) if node.is_some_and(|node| node.is_broker) => {
                let message = "Like Kafka 4.0, Ottla does not serve the oldest versions of requests (KIP-896). No \
                               request tells whether a client still sends them.";
                let remedy = "Look at the brokers' metric \
                              kafka.network:type=RequestMetrics,name=DeprecatedRequestsPerSec, and upgrade the clients \
                              that it names.";
                findings.add(Unchecked, "old-clients", message, remedy).on(id);
            }
            Some(level) if level > MetadataVersion::NEWEST.level() => {
                let message = "This Kafka is newer than 4.4, the newest release that Ottla was tested with.";
                let remedy = "Try the takeover and the way back on a test cluster first.";
                findings.add(Unchecked, "newer-release", message, remedy).on(id);
            }
            Some(_) => {}
        }
    }
    if is_kraft {
        judge_features(cluster, findings);
        for (id, node) in cluster.kafka_nodes() {
            let level = node.versions.as_ref().and_then(|versions| versions.metadata_version_max);
            if let (Some(level @ FLOOR..), Some(configs)) = (level, &node.configs) {
                judge_early_access(cluster, id, level, configs, findings);
            }
        }
    }
}

/// Finds what a release has served before it was stable, or serves by a config alone. Ottla goes by the feature levels.
pub(super) fn judge_early_access(
    cluster: &Description,
    id: i32,
    release: i16,
    configs: &NodeConfigs,
    findings: &mut Findings,
) {
    let is_on = |name: &str| configs.value(name).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    let protocols = configs.value("group.coordinator.rebalance.protocols").unwrap_or_default().to_lowercase();
    let mut block = |message: &str, remedy: &str| {
        findings.add(Blocks, "early-access", message, remedy).on([id]);
    };
    let has_new_groups = protocols.contains("consumer") || is_on("group.coordinator.new.enable");
    if release < KAFKA_4 && has_new_groups && cluster.level(GROUP_VERSION).is_none() {
        block(
            "Kafka 3.9 runs the early access of the new group coordinator, whose consumers Ottla would refuse.",
            "Upgrade to Kafka 4.0 and group.version=1. Or use group.protocol=classic, and take out \
             group.coordinator.rebalance.protocols and group.coordinator.new.enable.",
        );
    }
    if release < KAFKA_4_1 && (is_on("group.share.enable") || protocols.contains("share")) {
        block(
            "The early access of share groups is on. No later release, and no Ottla, can read its records.",
            "Copy the cluster with MirrorMaker 2 (docs/migration.md), or switch it off if no share group was ever \
             used.",
        );
    } else if is_on("group.share.enable") && cluster.level(SHARE_VERSION).is_none() {
        block(
            "Share groups are on by group.share.enable alone, and Ottla would refuse their consumers.",
            "Run `kafka-features.sh upgrade --feature share.version=1`.",
        );
    }
    if release <= KAFKA_4_1 && cluster.level(STREAMS_VERSION).is_some() {
        block(
            "Kafka 4.1 runs the early access of streams groups, whose requests have changed since.",
            "Upgrade to Kafka 4.2 or later. Or use group.protocol=classic, and lower streams.version to 0.",
        );
    }
    if is_on("unstable.api.versions.enable") || is_on("unstable.feature.versions.enable") {
        block(
            "Unstable versions of requests or features are on, and their meaning changes between releases.",
            "Take unstable.api.versions.enable and unstable.feature.versions.enable out.",
        );
    }
    if release < KAFKA_4_1 {
        let message = "Once Ottla is the active controller, it refuses to set what Kafka 4.1 refuses: segment.bytes \
                       below 1 MiB, message.format.version, message.downconversion.enable and \
                       message.timestamp.difference.max.ms.";
        findings.add(
            Differs,
            "topic-config-rules",
            message,
            "Take these out of the tools and applications that create topics.",
        );
    }
}

fn judge_features(cluster: &Description, findings: &mut Findings) {
    match cluster.metadata_version() {
        Some(level @ ..FLOOR) => {
            let message = format!("metadata.version is {level}, and a takeover needs at least {FLOOR} (3.9-IV0).");
            let remedy = format!(
                "Once all nodes run 3.9 or later, run `kafka-features.sh upgrade --feature metadata.version={FLOOR}`."
            );
            findings.add(Blocks, "old-metadata-version", &message, &remedy);
        }
        None if cluster.versions().next().is_some() => {
            let message = "No node has reported the level of metadata.version.";
            findings.add(
                Unchecked,
                "features",
                message,
                "Run the check again when the cluster has an active controller.",
            );
        }
        _ => {}
    }
    for (name, level) in cluster.versions().flat_map(|(_, versions)| &versions.finalized) {
        let highest = FEATURES.iter().find(|feature| feature.name == name).map_or(0, |feature| *feature.versions.end());
        if *level > highest {
            let message = "The cluster has finalized feature levels that Ottla does not support.";
            let remedy = format!("Lower them with `kafka-features.sh downgrade`, use a newer Ottla, {MIRROR}");
            findings
                .add(Blocks, "unknown-feature", message, &remedy)
                .detail(format!("{name}={level} (at most {highest})"));
        }
    }
}
