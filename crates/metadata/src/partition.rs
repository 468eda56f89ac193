//! The metadata of one partition (Kafka's `PartitionRegistration`), and its conversion to and from records.

use protocol::partition_change_record::PartitionChangeRecord;
use protocol::partition_record::PartitionRecord;
use protocol::private_fields::{LOSSY_EPOCH, RESET_BY_RECOVERY};
use protocol::{TaggedField, Uuid};
use record::{BrokerId, LeaderEpoch, TopicId};
use smallvec::SmallVec;

use crate::MetadataVersion;
use crate::brokers::directory_id;
use crate::replay::ReplayError;

/// How many leader epochs and partition epochs a quorum recovery or a restore skips, since lost records may have used them.
pub const PARTITION_EPOCH_GAP: i32 = 1 << 20;

pub type Replicas = SmallVec<BrokerId, 4>;
/// The log directory of each replica, in the order of the replicas.
pub type Directories = SmallVec<Uuid, 3>;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Partition {
    /// The first replica is the preferred leader. During a reassignment both old and new replicas are listed.
    pub replicas: Replicas,
    pub directories: Directories,
    /// The in-sync replicas. Each has every acknowledged record.
    pub isr: Replicas,
    /// The eligible leader replicas (KIP-966). They left the ISR when it was at its minimum size, and so still have
    /// every acknowledged record. ELR and ISR are disjoint.
    pub elr: Replicas,
    /// Former ELR members that may have lost records in an unclean shutdown. They lead only if ISR and ELR are empty.
    pub last_known_elr: Replicas,
    pub adding: Replicas,
    pub removing: Replicas,
    pub leader: Option<BrokerId>,
    /// Whether the leader was elected uncleanly, and has not yet reported its recovery (`LeaderRecoveryState`).
    pub is_recovering: bool,
    /// The leader epoch increases with each election, even if the same leader is elected again.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch increases with each change of the partition.
    pub partition_epoch: i32,
    /// The latest leader epoch whose election may have lost acknowledged records, because the partition had been
    /// leaderless or the leader came from outside the ISR. Older records that the leader lacks may thus have been
    /// acknowledged. Every node derives this from the change records, so it also works with Kafka's controllers.
    pub lossy_epoch: LeaderEpoch,
    /// Whether `ottla quorum recover` has discarded the leader, ISR and ELR, and no leader has been elected since. The
    /// administrator has then given up on missing disks, so the election does not wait for them.
    pub is_reset_by_recovery: bool,
}

/// The value of `PartitionChangeRecord.leader` that keeps the leader as it is.
const NO_LEADER_CHANGE: i32 = -2;

impl Partition {
    /// The log directory of this broker's replica, if it has one.
    pub fn directory_of(&self, broker: BrokerId) -> Option<Uuid> {
        let place = self.replicas.iter().position(|replica| *replica == broker)?;
        Some(self.directories.get(place).copied().unwrap_or(directory_id::MIGRATING))
    }

    pub fn preferred_leader(&self) -> Option<BrokerId> {
        self.replicas.first().copied()
    }

    pub fn is_reassigning(&self) -> bool {
        !(self.adding.is_empty() && self.removing.is_empty())
    }

    pub(crate) fn of_record(record: &PartitionRecord) -> Result<Partition, ReplayError> {
        let replicas = brokers(&record.replicas);
        // A record without the field, as in Kafka's snapshots, says nothing about past elections. So its current leader
        // epoch is assumed to have possibly lost records.
        let tagged = record.unknown_tagged_fields.iter().find(|field| field.tag == LOSSY_EPOCH);
        let lossy_epoch = tagged.and_then(|field| Some(i32::from_be_bytes(field.value[..].try_into().ok()?)));
        let partition = Partition {
            directories: directories(&record.directories, replicas.len())?,
            isr: brokers(&record.isr),
            elr: optional_brokers(&record.eligible_leader_replicas).unwrap_or_default(),
            last_known_elr: optional_brokers(&record.last_known_elr).unwrap_or_default(),
            adding: brokers(&record.adding_replicas),
            removing: brokers(&record.removing_replicas),
            leader: broker(record.leader),
            is_recovering: record.leader_recovery_state == 1,
            leader_epoch: LeaderEpoch(record.leader_epoch),
            partition_epoch: record.partition_epoch,
            lossy_epoch: LeaderEpoch(lossy_epoch.unwrap_or(record.leader_epoch)),
            is_reset_by_recovery: record.unknown_tagged_fields.iter().any(|field| field.tag == RESET_BY_RECOVERY),
            replicas,
        };
        match record.partition_id >= 0 {
            true => Ok(partition),
            false => Err(ReplayError::Contradiction(format!("partition {} is below 0", record.partition_id))),
        }
    }

    /// The whole partition as a record. Fields that this metadata version does not have are left out.
    pub fn to_record(&self, topic: TopicId, index: i32, version: MetadataVersion) -> PartitionRecord {
        let if_any = |replicas: &Replicas| {
            (version.has_eligible_leader_replicas() && !replicas.is_empty()).then(|| numbers(replicas))
        };
        let lossy_epoch = (self.lossy_epoch != self.leader_epoch)
            .then(|| TaggedField { tag: LOSSY_EPOCH, value: self.lossy_epoch.0.to_be_bytes().to_vec().into() });
        let reset =
            self.is_reset_by_recovery.then(|| TaggedField { tag: RESET_BY_RECOVERY, value: Default::default() });
        PartitionRecord {
            partition_id: index,
            topic_id: Uuid(topic.0),
            replicas: numbers(&self.replicas),
            isr: numbers(&self.isr),
            removing_replicas: numbers(&self.removing),
            adding_replicas: numbers(&self.adding),
            leader: self.leader.unwrap_or(BrokerId::NONE).value(),
            leader_recovery_state: i8::from(self.is_recovering),
            leader_epoch: self.leader_epoch.value(),
            partition_epoch: self.partition_epoch,
            directories: if version.has_directories() { self.directories.to_vec() } else { Vec::new() },
            eligible_leader_replicas: if_any(&self.elr),
            last_known_elr: if_any(&self.last_known_elr),
            unknown_tagged_fields: lossy_epoch.into_iter().chain(reset).collect(),
        }
    }

    /// The partition after a change (`PartitionRegistration.merge`).
    pub fn merged(&self, change: &PartitionChangeRecord) -> Result<Partition, ReplayError> {
        let or = |changed: &Option<Vec<i32>>, old: &Replicas| optional_brokers(changed).unwrap_or_else(|| old.clone());
        let replicas = or(&change.replicas, &self.replicas);
        let is_election = change.leader != NO_LEADER_CHANGE;
        let leader_epoch = LeaderEpoch(self.leader_epoch.value().saturating_add(i32::from(is_election)));
        // A broker leaves the ISR when it restarts, so only a running leader's ISR surely has every acknowledged record.
        // The record that ends a reassignment may add a replica to that ISR and elect it at once.
        let joins_isr = |leader| change.replicas.is_some() && !self.elr.contains(&leader) && !self.is_recovering;
        let may_lack_records = |leader| self.leader.is_none() || !self.isr.contains(&leader) && !joins_isr(leader);
        let is_lossy = change.leader_recovery_state == 1 || broker(change.leader).is_some_and(may_lack_records);
        Ok(Partition {
            directories: match &change.directories {
                Some(changed) => directories(changed, replicas.len())?,
                None => directories(&self.directories, replicas.len())?,
            },
            isr: or(&change.isr, &self.isr),
            elr: or(&change.eligible_leader_replicas, &self.elr),
            last_known_elr: or(&change.last_known_elr, &self.last_known_elr),
            adding: or(&change.adding_replicas, &self.adding),
            removing: or(&change.removing_replicas, &self.removing),
            leader: if is_election { broker(change.leader) } else { self.leader },
            is_recovering: match change.leader_recovery_state {
                0 => false,
                1 => true,
                _ => self.is_recovering,
            },
            leader_epoch,
            lossy_epoch: if is_lossy { leader_epoch } else { self.lossy_epoch },
            is_reset_by_recovery: self.is_reset_by_recovery && broker(change.leader).is_none(),
            partition_epoch: self.partition_epoch.saturating_add(1),
            replicas,
        })
    }

    /// The change record that turns this partition into `new`, or `None` if they are equal apart from their epochs.
    /// With `elects`, the record names the leader even if it is unchanged, which bumps the leader epoch.
    pub fn change_to(
        &self,
        new: &Partition,
        topic: TopicId,
        index: i32,
        elects: bool,
    ) -> Option<PartitionChangeRecord> {
        let changed = |old: &Replicas, new: &Replicas| (old != new).then(|| numbers(new));
        let record = PartitionChangeRecord {
            partition_id: index,
            topic_id: Uuid(topic.0),
            isr: changed(&self.isr, &new.isr),
            leader: match elects || self.leader != new.leader {
                true => new.leader.unwrap_or(BrokerId::NONE).value(),
                false => NO_LEADER_CHANGE,
            },
            replicas: changed(&self.replicas, &new.replicas),
            removing_replicas: changed(&self.removing, &new.removing),
            adding_replicas: changed(&self.adding, &new.adding),
            leader_recovery_state: match self.is_recovering == new.is_recovering {
                true => -1,
                false => i8::from(new.is_recovering),
            },
            directories: (self.directories != new.directories).then(|| new.directories.to_vec()),
            eligible_leader_replicas: changed(&self.elr, &new.elr),
            last_known_elr: changed(&self.last_known_elr, &new.last_known_elr),
            ..Default::default()
        };
        let nothing = PartitionChangeRecord { partition_id: index, topic_id: Uuid(topic.0), ..Default::default() };
        (record != nothing).then_some(record)
    }
}

/// Returns a directory for each replica. All are `MIGRATING` if the record names none.
fn directories(found: &[Uuid], replicas: usize) -> Result<Directories, ReplayError> {
    if found.iter().all(|directory| *directory == directory_id::MIGRATING) {
        return Ok(std::iter::repeat_n(directory_id::MIGRATING, replicas).collect());
    }
    match found.len() == replicas {
        true => Ok(Directories::from(found)),
        false => Err(ReplayError::Contradiction(format!("{replicas} replicas are in {} directories", found.len()))),
    }
}

fn broker(id: i32) -> Option<BrokerId> {
    (id >= 0).then_some(BrokerId(id))
}

fn brokers(ids: &[i32]) -> Replicas {
    ids.iter().map(|id| BrokerId(*id)).collect()
}

fn optional_brokers(ids: &Option<Vec<i32>>) -> Option<Replicas> {
    ids.as_ref().map(|ids| brokers(ids))
}

fn numbers(replicas: &Replicas) -> Vec<i32> {
    replicas.iter().map(|id| id.value()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn led_by_1() -> Partition {
        Partition {
            replicas: brokers(&[1, 2, 3, 4]),
            directories: directories(&[], 4).unwrap(),
            isr: brokers(&[1, 2]),
            elr: brokers(&[3]),
            leader: broker(1),
            leader_epoch: LeaderEpoch(5),
            lossy_epoch: LeaderEpoch(2),
            ..Partition::default()
        }
    }

    #[test]
    fn only_the_isr_of_a_running_leader_gives_a_leader_without_a_loss() {
        let elect = |before: &Partition, leader, leader_recovery_state| {
            before.merged(&PartitionChangeRecord { leader, leader_recovery_state, ..Default::default() }).unwrap()
        };
        let before = led_by_1();
        let leaderless = elect(&before, -1, -1);
        let recovering = Partition { is_recovering: true, ..led_by_1() };
        let reassigned = PartitionChangeRecord { leader: 4, replicas: Some(vec![4]), ..Default::default() };
        for (case, after, lossy_epoch) in [
            ("no election", elect(&before, NO_LEADER_CHANGE, -1), 2),
            ("from the ISR", elect(&before, 2, -1), 2),
            ("the end of a reassignment", before.merged(&reassigned).unwrap(), 2),
            ("by its log", elect(&before, 4, -1), 6),
            ("no leader", leaderless.clone(), 2),
            ("from the ELR", elect(&before, 3, -1), 6),
            ("unclean", elect(&before, 4, 1), 6),
            ("unclean twice", recovering.merged(&reassigned).unwrap(), 6),
            ("after an outage", elect(&leaderless, 1, -1), 7),
        ] {
            assert_eq!(after.lossy_epoch, LeaderEpoch(lossy_epoch), "{case}");
        }
    }

    #[test]
    fn a_record_keeps_the_lossy_epoch_and_one_of_kafkas_vouches_for_no_election() {
        let mut record = led_by_1().to_record(TopicId([7; 16]), 0, MetadataVersion::NEWEST);
        assert_eq!(Partition::of_record(&record), Ok(led_by_1()));
        record.unknown_tagged_fields.clear();
        assert_eq!(Partition::of_record(&record).unwrap().lossy_epoch, LeaderEpoch(5));
    }
}
