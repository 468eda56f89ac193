//! Finds the differences between this controller's results and Kafka's, and lists those that are intended.

use std::fmt::Write;
use std::sync::Arc;

use metadata::{Delta, Image, Partition, Topic, directory_id};
use protocol::MetadataRecord;
use record::BrokerId;

use crate::controller_state::ELIGIBLE_LEADER_REPLICAS;

/// A partition before an operation, after our controller ran it, and after Kafka's ran it.
struct Outcomes {
    before: Partition,
    ours: Partition,
    theirs: Partition,
    is_elr_enabled: bool,
    /// The replica count of the topic's first partition, before and after the operation.
    of_first: [usize; 2],
}

/// An intended difference: the name of a request or task (`*` for all), and a predicate that recognizes it.
type Difference = (&'static str, fn(&Outcomes) -> bool);

/// The known, intended differences from Kafka.
const INTENDED: &[Difference] = &[
    // With ELR disabled, Kafka drops the ELR of a leaderless partition, whereas we keep it.
    ("*", |Outcomes { ours, theirs, is_elr_enabled, .. }| {
        let epoch = ours.partition_epoch;
        !is_elr_enabled && *ours == Partition { elr: ours.elr.clone(), partition_epoch: epoch, ..theirs.clone() }
    }),
    // Kafka caps min ISR by the replica count of the topic's first partition, even for a partition with more replicas.
    // That partition's leader does not.
    ("*", |Outcomes { ours, theirs, of_first, .. }| {
        let has_more = of_first.iter().any(|replicas| *replicas < ours.replicas.len());
        let (elr, partition_epoch) = (ours.elr.clone(), ours.partition_epoch);
        has_more && *ours == Partition { elr, partition_epoch, ..theirs.clone() }
    }),
    // If min ISR was lowered to 1 during an outage, the leader that is elected from the ELR commits alone, so we clear
    // the ELR. Kafka keeps the other members, since it would have cleared them with the config change.
    ("*", |Outcomes { before, ours, theirs, .. }| {
        let is_elected_from_elr = before.elr.len() > 1 && ours.leader.is_some_and(|it| before.elr.contains(&it));
        is_elected_from_elr && *ours == Partition { elr: Default::default(), ..theirs.clone() }
    }),
    // If two changes hit a partition at once, Kafka writes two records, and the second ignores the first.
    ("*", |Outcomes { ours, theirs, .. }| {
        let (leader_epoch, partition_epoch) = (ours.leader_epoch, ours.partition_epoch);
        *ours == Partition { leader_epoch, partition_epoch, ..theirs.clone() }
            && partition_epoch < theirs.partition_epoch
    }),
    // Kafka also visits partitions that the operation does not affect, and may complete their reassignments.
    ("*", |Outcomes { before, ours, theirs, .. }| {
        ours == before && before.is_reassigning() && !theirs.is_reassigning()
    }),
    // When a leaderless partition loses a replica, Kafka records -1 as its last known leader.
    ("*", |Outcomes { ours, theirs, .. }| {
        theirs.last_known_elr[..] == [BrokerId::NONE]
            && *ours == Partition { last_known_elr: ours.last_known_elr.clone(), ..theirs.clone() }
    }),
    // When an offline partition's replica moves to an online directory, Kafka elects only once a broker is unfenced.
    ("AssignReplicasToDirsRequest", |Outcomes { ours, theirs, .. }| {
        ours.leader.is_some() && theirs.leader.is_none() && ours.directories == theirs.directories
    }),
    // Kafka writes two records here. The first may elect the lost replica or complete a reassignment with it, and the
    // second ignores that.
    ("AssignReplicasToDirsRequest", |Outcomes { before, theirs, .. }| {
        let leads_from = theirs.leader.and_then(|leader| theirs.directory_of(leader));
        before.is_reassigning() || leads_from == Some(directory_id::LOST)
    }),
    // If a second reassignment drops a replica that the first was adding, Kafka still waits for it, and never
    // completes. Kafka also misses that a removing replica is in the target again.
    ("AlterPartitionReassignmentsRequest", |Outcomes { before, ours, theirs, .. }| {
        let is_wanted_again = |broker: &BrokerId| !ours.removing.contains(broker) && ours.replicas.contains(broker);
        theirs.adding.iter().any(|broker| !ours.adding.contains(broker)) || before.removing.iter().any(is_wanted_again)
    }),
];

#[derive(Default)]
pub struct Differences {
    pub found: Vec<String>,
    /// Whether an intended difference was found. The responses may then differ too.
    pub has_intended: bool,
}

/// Compares the partitions and brokers that Kafka's records would produce with those in our image.
pub fn of_records(name: &str, theirs: &[MetadataRecord], before: &Image, ours: &Image) -> Differences {
    let mut differences = Differences::default();
    let is_elr_enabled = before.features.level(ELIGIBLE_LEADER_REPLICAS).is_some();
    let mut after = before.clone();
    for record in theirs {
        after.apply(record.clone(), &mut Delta::default()).expect("Kafka's records fit");
    }
    let all = |topic: &Arc<Topic>| topic.partitions.iter().map(|(index, _)| (topic.id, index)).collect::<Vec<_>>();
    for id in ours.topics.iter().flat_map(all) {
        let of = |image: &Image| image.topics.partition(id).map(|partition| sorted(partition)).unwrap_or_default();
        let replicas = |image: &Image| image.topics.partition((id.0, 0)).map_or(0, |first| first.replicas.len());
        let of_first = [before, ours].map(replicas);
        let outcomes = Outcomes { before: of(before), ours: of(ours), theirs: of(&after), is_elr_enabled, of_first };
        let is_intended = || INTENDED.iter().any(|(of, is)| [name, "*"].contains(of) && is(&outcomes));
        if outcomes.ours == outcomes.theirs {
            continue;
        }
        if is_intended() {
            differences.has_intended = true;
        } else {
            let Outcomes { before, ours, theirs, .. } = &outcomes;
            differences.found.push(format!(
                "partition {} {}\n  before {}\n  ours   {}\n  theirs {}",
                id.0,
                id.1,
                brief(before),
                brief(ours),
                brief(theirs)
            ));
        }
    }
    let brokers = |image: &Image| image.brokers.iter().map(|broker| format!("{broker:?}")).collect::<Vec<_>>();
    differences.found.extend(of_text(&brokers(ours).join("\n"), &brokers(&after).join("\n")));
    differences
}

/// Normalizes a partition: sorts the ELR, which Kafka keeps in hash set order, drops former replicas that Kafka leaves
/// in it, and clears `lossy_epoch`, which Kafka lacks.
fn sorted(partition: &Partition) -> Partition {
    let mut partition = partition.clone();
    partition.elr.retain(|broker| partition.replicas.contains(broker));
    partition.elr.sort_unstable();
    partition.lossy_epoch = Default::default();
    partition
}

fn brief(partition: &Partition) -> String {
    let mut text = String::new();
    let lists = [
        ("replicas", &partition.replicas),
        ("isr", &partition.isr),
        ("elr", &partition.elr),
        ("last", &partition.last_known_elr),
        ("adding", &partition.adding),
        ("removing", &partition.removing),
    ];
    for (name, brokers) in lists.into_iter().filter(|(_, brokers)| !brokers.is_empty()) {
        let ids: Vec<String> = brokers.iter().map(|broker| broker.to_string()).collect();
        let _ = write!(text, "{name}={} ", ids.join(","));
    }
    let leader = partition.leader.map_or("none".to_owned(), |leader| leader.to_string());
    let recovering = if partition.is_recovering { " recovering" } else { "" };
    let (leader_epoch, epoch) = (partition.leader_epoch.value(), partition.partition_epoch);
    let _ = write!(text, "leader={leader} epochs={leader_epoch},{epoch}{recovering} {:?}", partition.directories);
    text
}

/// Returns the lines that only one of the texts has, ignoring their order, which in Kafka comes from hash maps.
pub fn of_text(ours: &str, theirs: &str) -> Option<String> {
    let sorted = |text: &str| {
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    let (mut ours, mut theirs) = (sorted(ours), sorted(theirs));
    ours.retain(|line| match theirs.binary_search(line) {
        Ok(place) => {
            theirs.remove(place);
            false
        }
        Err(_) => true,
    });
    (!ours.is_empty() || !theirs.is_empty()).then(|| format!("\n  ours   {ours:?}\n  theirs {theirs:?}"))
}
