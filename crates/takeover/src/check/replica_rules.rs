//! Judges partitions, log directories and the quorum: what the stop of one node would do to them. Whether a given node
//! may be stopped at this moment is for `ottla takeover wait` to say.
use super::description::Description;
use super::findings::Grade::{Blocks, Differs, Unchecked};
use super::findings::{Findings, Grade};

const WAIT: &str = "Start the nodes that are down, and stop none until `ottla takeover wait` returns.";

/// `stopped` is the checked node if it is down already. Its absence is expected, and nothing should delay its start.
pub(super) fn judge(cluster: &Description, stopped: Option<i32>, findings: &mut Findings) {
    let degraded = if stopped.is_some() { Differs } else { Blocks };
    judge_partitions(cluster, stopped, degraded, findings);
    judge_directories(cluster, findings);
    let Some(quorum) = &cluster.quorum else { return };
    for voter in quorum.voter_states.iter().filter(|voter| voter.state == "away" && Some(voter.id) != stopped) {
        let message = "Voters do not follow the active controller, so the stop of another may leave no majority.";
        findings.add(degraded, "voter-down", message, WAIT).on([voter.id]);
    }
    for id in cluster.registered_controllers.iter().flatten().filter(|id| !quorum.voters.contains(id)) {
        let message =
            "Controllers are registered and are no voters. Their registrations keep the feature levels from rising.";
        let remedy = "Replace them too, or name those that are gone for good in `ottla takeover finish --unregister`.";
        findings.add(Differs, "former-voters", message, remedy).on([*id]);
    }
    if quorum.voters.len() < 3 {
        let message =
            "The quorum has fewer than three voters, so the metadata cannot change while one of them is replaced.";
        let remedy = "Replace the voters in place, and only while all brokers are healthy.";
        findings.add(Differs, "few-voters", message, remedy).on(quorum.voters.iter().copied());
    }
}

fn judge_partitions(cluster: &Description, stopped: Option<i32>, degraded: Grade, findings: &mut Findings) {
    for topic in &cluster.topics {
        let moves = cluster.reassignments.get(&topic.name);
        let min_isr = cluster.topic_configs.get(&topic.name).and_then(|configs| configs.min_isr);
        for partition in &topic.partitions {
            let name = || format!("{}/{}", topic.name, partition.index);
            let adding = moves.and_then(|moves| moves.get(&partition.index));
            let replicas = || partition.replicas.iter().copied().filter(|id| adding.is_none_or(|it| !it.contains(id)));
            let mut missing = replicas().filter(|id| !partition.isr.contains(id) && Some(*id) != stopped).peekable();
            if partition.leader < 0 && replicas().all(|id| Some(id) != stopped) {
                findings
                    .add(degraded, "offline-partitions", "Partitions have no leader.", WAIT)
                    .on(replicas())
                    .detail(name());
            } else if missing.peek().is_some() {
                let message = "Replicas are not in sync, so the stop of a node may take their partitions offline.";
                findings.add(degraded, "under-replicated", message, WAIT).on(missing).detail(name());
            }
            if adding.is_some() {
                let message = "Partitions are being reassigned, and each restart slows that down.";
                findings.add(Differs, "reassignments", message, "Let the reassignments end first.").detail(name());
            }
            match replicas().count() {
                1 => {
                    let message = "Topics have one replica. They pause while their node is replaced in place, and \
                                   would lose their records with an empty directory.";
                    let remedy = "Replace these nodes in place, or add replicas first.";
                    findings.add(Differs, "single-replica", message, remedy).on(replicas()).detail(&topic.name);
                }
                count if min_isr.is_some_and(|min_isr| count <= min_isr) => {
                    let message = "Topics have no more replicas than min.insync.replicas, so writes with acks=all \
                                   pause while one is away: for a restart in place, or for a whole copy to an empty \
                                   directory.";
                    let remedy = "Replace the nodes in place, add a replica, or lower min.insync.replicas.";
                    findings.add(Differs, "no-spare-replica", message, remedy).detail(&topic.name);
                }
                _ => {}
            }
        }
    }
}

fn judge_directories(cluster: &Description, findings: &mut Findings) {
    for (id, directory) in cluster.kafka_nodes().flat_map(|(id, node)| node.directories.iter().map(move |it| (id, it)))
    {
        let path = &directory.path;
        if directory.is_offline {
            let remedy = "Repair the disk or take it out of log.dirs, and restart Kafka.";
            findings.add(Blocks, "offline-directory", "Log directories are offline.", remedy).on([id]).detail(path);
        }
        for partition in &directory.future_replicas {
            let message = "Replicas are being moved between log directories, and such a directory cannot be adopted.";
            findings.add(Blocks, "move", message, "Let the moves end first.").on([id]).detail(partition);
        }
        for topic in &directory.unlisted_topics {
            let message =
                "Brokers have logs of topics that this client may not describe, or that were just created or deleted.";
            let remedy = "Run the check as a principal with Describe and DescribeConfigs on all topics.";
            findings.add(Unchecked, "unlisted-topics", message, remedy).detail(topic);
        }
        if let Some((total_bytes, free_bytes)) = directory.space {
            let settings = storage::Settings::default().on_volume(total_bytes);
            let needed_bytes = settings.journal_bytes_max + settings.free_bytes_min;
            if free_bytes < needed_bytes {
                let message =
                    "Disks have less free space than Ottla's journal may take, and a full disk refuses writes.";
                let detail =
                    format!("{path} on node {id}: {} MiB free, {} MiB needed", free_bytes >> 20, needed_bytes >> 20);
                findings.add(Differs, "low-disk-space", message, "Free some space first.").on([id]).detail(detail);
            }
        }
    }
}
