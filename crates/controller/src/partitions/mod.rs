//! All changes of existing partitions: leaders, ISRs, replica assignments and log directories. The rules are those of
//! Kafka's `ReplicationControlManager`.

mod alter_partition;
pub mod automatic_moves;
mod change_builder;
mod damaged_replicas;
mod leader_and_isr_updates;
mod leader_election;
mod leaderless_log_reports;
mod log_based_election;
mod maintenance_leaders;
mod reassignment;
mod replica_directories;
mod unhealthy_disk_failover;

use metadata::{Image, Partition, PartitionId, Replicas, directory_id};
use protocol::Uuid;
use protocol::partition_change_record::PartitionChangeRecord;
use record::BrokerId;

pub use self::alter_partition::{alter, alter_refused, attempt, set_attempt};
use self::change_builder::{ChangeBuilder, ChangeRules, Election};
pub use self::damaged_replicas::{DamageReports, take_damage_report};
pub use self::leader_and_isr_updates::{ShutdownKind, elect_leaderless, leave};
pub use self::leader_election::{elect, elect_preferred, elect_refused, elect_uncleanly};
pub use self::leaderless_log_reports::{LeaderlessPartitions, take_reports};
pub use self::maintenance_leaders::{move_leaders_off, return_leaders};
pub use self::reassignment::{
    list_reassignments, list_reassignments_refused, reassign, reassign_for_command, reassign_refused,
};
pub use self::replica_directories::{assign, assign_refused};
pub use self::unhealthy_disk_failover::demote;
use crate::controller_result::ImageDraft;
use crate::controller_state::{ControllerState, TopicRules, TopicRulesCache};
use crate::owned_moves::OwnedMove;

/// Applies changes to partitions one by one, and collects their records.
struct PartitionUpdater<'m> {
    state: &'m ControllerState,
    rules: TopicRulesCache,
    /// A broker that must not be elected, even though the image still shows it as active.
    gone: Option<BrokerId>,
    /// Replicas that are skipped in the next election, because a healthier one is available.
    passed_over: Replicas,
}

impl<'m> PartitionUpdater<'m> {
    fn new(state: &'m ControllerState, gone: Option<BrokerId>) -> Self {
        Self { state, rules: TopicRulesCache::default(), gone, passed_over: Replicas::new() }
    }

    /// Applies the change that `want` describes, including any resulting election. Returns the record, which is already
    /// added to `draft`, or `None` if nothing changes.
    fn change(
        &mut self,
        draft: &mut ImageDraft,
        id: PartitionId,
        want: impl FnOnce(&mut ChangeBuilder<'_>, TopicRules),
    ) -> Option<PartitionChangeRecord> {
        let partition = draft.image().topics.partition(id)?.clone();
        let topic = self.rules.of(self.state, id)?;
        let image = draft.image();
        let leaderless = self.state.leaderless.borrow();
        let damage = self.state.damage.borrow();
        let rules = ChangeRules {
            comparison: &|| leaderless.comparison(self.state, image, id, &partition, self.gone),
            version: self.state.image.metadata_version(),
            is_elr_enabled: self.state.is_elr_enabled(),
            min_isr: topic.min_isr,
            can_lead: &|broker| {
                self.gone != Some(broker) && !self.passed_over.contains(&broker) && can_lead(image, &partition, broker)
            },
            is_damaged: &|broker| damage.is_damaged(id, broker),
            is_intact: &|broker| damaged_replicas::is_intact(self.state, id, &partition, broker),
            has_more_than: &|broker, others| damage.has_more_than(image, id, broker, others),
            is_in_maintenance: &|broker| image.operations.maintenance().is_some_and(|lease| lease.broker == broker),
            is_own_move: &|| OwnedMove::under_way(image, id).is_some(),
            default_directory: &|broker| default_directory(image, broker),
        };
        let mut change = ChangeBuilder::of(&partition);
        want(&mut change, topic);
        let record = change.into_record(id, &rules)?;
        // After a metadata rollback, logs may hold epochs that this metadata has not reached. The new leader's epoch must
        // be above them, or its followers refuse those batches. Only a whole PartitionRecord can skip epochs.
        let is_election = partition.leader.is_none() && record.leader >= 0;
        let reported = is_election.then(rules.comparison).flatten().and_then(|logs| logs.latest_epoch());
        if let Some(leader_epoch) = reported.filter(|epoch| *epoch > partition.leader_epoch) {
            let partition_epoch = partition.partition_epoch.saturating_add(1);
            let raised = Partition { leader_epoch, partition_epoch, ..Partition::clone(&partition) };
            draft.push(raised.to_record(id.0, id.1, self.state.image.metadata_version()));
        }
        draft.push(record.clone());
        Some(record)
    }
}

/// Whether this broker's replica could lead: the broker is active, and the replica's log directory is online.
pub fn can_lead(image: &Image, partition: &Partition, broker: BrokerId) -> bool {
    let serves = image.brokers.find(broker).filter(|broker| broker.is_active());
    serves.is_some_and(|serves| {
        partition.directory_of(broker).is_some_and(|directory| serves.has_online_directory(directory))
    })
}

/// The log directory of a new replica (`ClusterControlManager.defaultDir`). A broker with several picks one itself.
pub fn default_directory(image: &Image, broker: BrokerId) -> Uuid {
    match image.brokers.find(broker).map(|broker| &broker.directories[..]) {
        Some([]) => directory_id::MIGRATING,
        Some([only]) => *only,
        _ => directory_id::UNASSIGNED,
    }
}

impl TopicRules {
    fn election(self) -> Election {
        if self.is_unclean_allowed { Election::Unclean } else { Election::Online }
    }
}
