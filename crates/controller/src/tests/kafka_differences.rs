//! Finds where this controller decides otherwise than Kafka's, and knows which differences are on purpose.

use std::fmt::Write;
use std::sync::Arc;

use metadata::{Delta, Image, Partition, Topic, directory_id};
use protocol::MetadataRecord;
use record::BrokerId;

use crate::controller_state::ELIGIBLE_LEADER_REPLICAS;

/// A partition before a decision, after ours, and after Kafka's.
struct Outcomes {
    before: Partition,
    ours: Partition,
    theirs: Partition,
    is_elr_enabled: bool,
    /// How many replicas the first partition of the topic has, before and after.
    of_first: [usize; 2],
}

/// The name of a request or a task, or `*` for all, and a test for outcomes that may differ there.
type Difference = (&'static str, fn(&Outcomes) -> bool);

/// The differences that are on purpose.
const INTENDED: &[Difference] = &[
    // With the feature switched off, Kafka forgets who may lead a partition that has no leader just then.
    ("*", |Outcomes { ours, theirs, is_elr_enabled, .. }| {
        let epoch = ours.partition_epoch;
        !is_elr_enabled && *ours == Partition { elr: ours.elr.clone(), partition_epoch: epoch, ..theirs.clone() }
    }),
    // Kafka derives the minimum of every in-sync set from the topic's first partition, also where another one has more
    // replicas. The leader of that one does not.
    ("*", |Outcomes { ours, theirs, of_first, .. }| {
        let has_more = of_first.iter().any(|replicas| *replicas < ours.replicas.len());
        let (elr, partition_epoch) = (ours.elr.clone(), ours.partition_epoch);
        has_more && *ours == Partition { elr, partition_epoch, ..theirs.clone() }
    }),
    // If two things happen to a partition at once, Kafka writes two records, and the second one ignores the first.
    ("*", |Outcomes { ours, theirs, .. }| {
        let (leader_epoch, partition_epoch) = (ours.leader_epoch, ours.partition_epoch);
        *ours == Partition { leader_epoch, partition_epoch, ..theirs.clone() }
            && partition_epoch < theirs.partition_epoch
    }),
    // Kafka also looks at partitions that the decision does not concern, and may complete their reassignments.
    ("*", |Outcomes { before, ours, theirs, .. }| {
        ours == before && before.is_reassigning() && !theirs.is_reassigning()
    }),
    // When a partition without a leader loses a replica, Kafka notes "no broker" as its last leader.
    ("*", |Outcomes { ours, theirs, .. }| {
        theirs.last_known_elr[..] == [BrokerId::NONE]
            && *ours == Partition { last_known_elr: ours.last_known_elr.clone(), ..theirs.clone() }
    }),
    // When the replica of a partition without a leader is in a serving directory again, Kafka elects no leader until
    // some broker comes back.
    ("AssignReplicasToDirsRequest", |Outcomes { ours, theirs, .. }| {
        ours.leader.is_some() && theirs.leader.is_none() && ours.directories == theirs.directories
    }),
    // Kafka writes two records here. The first may elect the replica that is lost, or complete a reassignment with it,
    // and the second one ignores that.
    ("AssignReplicasToDirsRequest", |Outcomes { before, theirs, .. }| {
        let leads_from = theirs.leader.and_then(|leader| theirs.directory_of(leader));
        before.is_reassigning() || leads_from == Some(directory_id::LOST)
    }),
    // If a second reassignment no longer wants a replica that the first one adds, Kafka still waits for it, and the
    // reassignment never ends. Kafka also overlooks that a replica to be removed is wanted again.
    ("AlterPartitionReassignmentsRequest", |Outcomes { before, ours, theirs, .. }| {
        let is_wanted_again = |broker: &BrokerId| !ours.removing.contains(broker) && ours.replicas.contains(broker);
        theirs.adding.iter().any(|broker| !ours.adding.contains(broker)) || before.removing.iter().any(is_wanted_again)
    }),
];

#[derive(Default)]
pub struct Differences {
    pub found: Vec<String>,
    /// Whether there were differences on purpose. The answers differ then, too.
    pub has_intended: bool,
}

/// Compares the partitions and brokers that Kafka's records would lead to with those that this controller has.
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

/// Sorts the eligible replicas, which Kafka keeps in the order of a hash set. Drops brokers that have no replica any
/// more, which Kafka leaves there. Kafka has no lossy epoch.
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

/// Returns the lines that only one of the texts has. Their order does not count, since Kafka lists much in the order of
/// hash maps.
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
