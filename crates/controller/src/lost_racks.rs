//! The partitions that healing has left in fewer racks than they had. Each has an entry with its earlier number of racks,
//! until it has as many again or an operator assigns its replicas. No other partition gets a further rack by itself.

use std::collections::{BTreeMap, BTreeSet};

use env::collections::Collect;
use metadata::{Image, OperationState, Partition, PartitionId, PinnedPartitions};
use protocol::config_record::ConfigRecord;
use record::{BrokerId, TopicId};

use crate::admin_refusals::PartitionList;
use crate::controller_result::ImageDraft;
use crate::partition_keys::{key_of, parse_id};

const RACKS: &str = "racks.";

/// What the entries say about one image. Partitions that are being reassigned are left out.
#[derive(Clone, Debug, Default)]
pub struct LostRacks {
    pub lacking: BTreeMap<Placement, PartitionList>,
    /// The partitions whose entries can be deleted.
    pub restored: Vec<PartitionId>,
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Placement {
    pub racks: BTreeSet<String>,
    pub is_pinned: bool,
}

impl LostRacks {
    pub fn of(image: &Image) -> Self {
        let (mut lost, mut pins) = (Self::default(), BTreeMap::<TopicId, PinnedPartitions>::new());
        for id in with_entries(image) {
            if is_restored(image, id) {
                lost.restored.push(id);
            } else if let Some(topic) = image.topics.by_id(id.0)
                && let Some(partition) = topic.partitions.find(id.1).filter(|it| !it.is_reassigning())
            {
                let placement = Placement {
                    racks: racks_of(image, &partition.replicas).into_iter().map(str::to_owned).collect(),
                    is_pinned: pins.entry(id.0).or_insert_with(|| image.operations.pinned(id.0)).contains(id.1),
                };
                lost.lacking.entry(placement).or_default().push(&topic.name, id.1);
            }
        }
        lost
    }

    pub fn is_empty(&self) -> bool {
        self.lacking.is_empty() && self.restored.is_empty()
    }
}

/// Names partitions that lack a rack, in a sentence without its full stop.
pub fn describe(partitions: &PartitionList) -> String {
    format!("Healing has left these partitions in fewer racks: {}", partitions.text().unwrap_or_default())
}

pub fn with_entries(image: &Image) -> impl Iterator<Item = PartitionId> {
    image.operations.with_prefix(RACKS).filter_map(|(key, _)| parse_id(key))
}

/// Whether the partition has fewer racks than before healing, or will have once its reassignment has ended.
pub fn lacks_rack(image: &Image, id: PartitionId, partition: &Partition) -> bool {
    let staying: Vec<BrokerId> =
        partition.replicas.iter().copied().filter(|it| !partition.removing.contains(it)).collect();
    racks_of(image, &staying).len() < earlier_racks(image, id).min(staying.len())
}

/// A reassignment may yet be cancelled, so an entry outlasts it.
pub fn is_restored(image: &Image, id: PartitionId) -> bool {
    image.topics.partition(id).is_none_or(|it| !it.is_reassigning() && !lacks_rack(image, id, it))
}

/// Writes the entry, if replacing the `old` replicas of a partition by the `new` ones costs a rack.
pub fn note_healing(draft: &mut ImageDraft, id: PartitionId, old: &[BrokerId], new: &[BrokerId]) {
    let image = draft.image();
    // The rack of an unregistered broker is not known, and may have been one of its own.
    let unknown = old.iter().filter(|id| !new.contains(id) && image.brokers.find(**id).is_none()).count();
    let (before, after) = (racks_of(image, old).len() + unknown, racks_of(image, new).len());
    if (1..before).contains(&after) && before > earlier_racks(image, id) {
        draft.push(record(id, Some(before)));
    }
}

/// Deletes the entry of a partition, if it has one.
pub fn forget(draft: &mut ImageDraft, id: PartitionId) {
    if draft.image().operations.get(&key_of(RACKS, id)).is_some() {
        draft.push(record(id, None));
    }
}

fn earlier_racks(image: &Image, id: PartitionId) -> usize {
    image.operations.get(&key_of(RACKS, id)).and_then(|count| count.parse().ok()).unwrap_or(0)
}

fn racks_of<'a>(image: &'a Image, replicas: &[BrokerId]) -> BTreeSet<&'a str> {
    replicas.iter().filter_map(|id| image.brokers.find(*id)?.rack.as_deref()).collect_set()
}

fn record(id: PartitionId, racks: Option<usize>) -> ConfigRecord {
    OperationState::record(&key_of(RACKS, id), racks.map(|count| count.to_string()).as_deref())
}
