//! Collects the brokers' reports on their logs of leaderless partitions, and tracks how long an election has waited for
//! offline replicas. This state is in memory only: brokers repeat the reports in every heartbeat, so a new controller
//! has them at once. Heartbeats also trigger the election when the wait is over.

use std::collections::{BTreeMap, BTreeSet};

use env::Instant;
use metadata::replica_log_comparison::{LogReport, ReplicaLog};
use metadata::{Image, Partition, PartitionId};
use planted_bugs::planted;
use protocol::MetadataRecord;
use record::{BrokerId, LeaderEpoch, TopicId};

use super::log_based_election::{Candidate, LogComparison, ReportState};
use super::{PartitionUpdater, can_lead};
use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;
use crate::durability_changes;

/// The replica log reports of all partitions that have no leader. An entry is removed with the record that ends its
/// leader epoch, so a heartbeat costs only as much as its own reports.
#[derive(Default)]
pub struct LeaderlessPartitions(BTreeMap<PartitionId, Reports>);

struct Reports {
    leader_epoch: LeaderEpoch,
    /// Each broker's reported log, with the broker epoch of the report.
    logs: BTreeMap<BrokerId, (i64, Option<ReplicaLog>)>,
    first_reported_at: Instant,
    /// When the wait for offline replicas began, which is when an electable replica first reported.
    waits_since: Option<Instant>,
    /// When the reason for the missing leader was last logged.
    warned_at: Option<Instant>,
}

impl LeaderlessPartitions {
    /// Gathers the replicas' logs for an election. Returns `None` if a live replica is on a Kafka broker or an older
    /// release, which sends no reports; Kafka's election rule applies then.
    pub(super) fn comparison<'a>(
        &'a self,
        state: &ControllerState,
        image: &Image,
        id: PartitionId,
        partition: &Partition,
        gone: Option<BrokerId>,
    ) -> Option<LogComparison<'a>> {
        let reports = self.0.get(&id).filter(|reports| reports.leader_epoch == partition.leader_epoch);
        let registered = partition.replicas.iter().filter_map(|replica| image.brokers.find(*replica));
        if !registered.clone().any(|broker| broker.reports_logs()) {
            return None;
        }

        // The first election of a restored topic needs no more than one replica that has the bucket's records.
        let restored = partition.is_reset_by_recovery.then(|| image.operations.restored_topic(id.0)).flatten();
        let restored_end =
            restored.filter(|it| it.epoch == partition.leader_epoch).map(|_| image.operations.end_of_restored(id));
        let is_restored = |log: &ReplicaLog| restored_end.is_some_and(|end| log.end >= end);

        let (mut candidates, mut lacks_report) = (Vec::new(), false);
        for broker in registered.filter(|broker| broker.is_active() && gone != Some(broker.id)) {
            if !broker.reports_logs() {
                return None;
            }
            let report = reports.and_then(|reports| reports.logs.get(&broker.id));
            let report = report.filter(|(epoch, _)| *epoch == broker.epoch).map(|(_, log)| log);
            lacks_report |= report.is_none();
            let Some(log) = report.and_then(Option::as_ref).filter(|log| broker.has_online_directory(log.directory))
            else {
                continue;
            };
            let is_listed = if partition.isr.is_empty() { &partition.elr } else { &partition.isr }.contains(&broker.id);
            // Without the ELR feature, the last ISR member stays in the ISR even if it has lost records. Enabling the
            // feature later moves it to the ELR.
            let is_eligible = is_listed && (log.kept_running || !broker.has_lost_records) || is_restored(log);
            let is_in_place = log.kept_running || can_lead(image, partition, broker.id);
            let has_unknown_end = log.is_damaged && state.damage.borrow().has_unknown_end(id, broker.id);
            // After a quorum recovery the administrator has accepted whatever the disks have.
            let is_older_copy =
                broker.older_copies.0.contains(&log.directory) && !log.kept_running && !partition.is_reset_by_recovery;
            candidates.push(Candidate {
                broker: broker.id,
                log,
                is_eligible,
                is_in_place,
                has_unknown_end,
                is_older_copy,
            });
        }
        // The ISR comes first, since the last known leader is not kept up to date without the ELR feature.
        let last_leader = partition.isr.first().or(partition.last_known_elr.first()).copied();
        let gives_up_disks = partition.is_reset_by_recovery;
        planted!(ClearElrInOutage if last_leader.is_none() => let gives_up_disks = true);
        let has_all_disks = gives_up_disks || candidates.iter().all(|candidate| candidate.is_in_place);
        let has_all_reports = candidates.len() == partition.replicas.len();

        // A replica that was away while a link truncated the partition has records that must not return.
        if image.operations.linked_topic(id.0).is_some() && candidates.iter().any(|it| it.is_eligible && it.is_in_place)
        {
            candidates.retain(|it| it.is_eligible || it.log.position().0 >= partition.lossy_epoch);
        }
        let waits_since = reports.and_then(|reports| reports.waits_since);

        // A replica that cannot take the restored records, as on a full disk, never reports.
        let has_restored = candidates.iter().any(|it| is_restored(it.log));
        let is_late = reports.is_some_and(|it| it.first_reported_at + state.options.times.election_wait <= state.now);
        let reports = if lacks_report && !(has_restored && is_late) {
            ReportState::Pending
        } else if has_all_reports && has_all_disks || has_restored {
            ReportState::Complete
        } else if waits_since.is_some_and(|since| since + state.options.times.election_wait <= state.now) {
            ReportState::WaitOver
        } else {
            ReportState::Waiting
        };
        Some(LogComparison {
            candidates,
            reports,
            last_leader,
            has_elr: state.is_elr_enabled(),
            lossy_epoch: partition.lossy_epoch,
            is_relaxed: durability_changes::is_relaxed(state, image, id),
        })
    }

    /// Drops the reports that these records have made obsolete. `image` includes the records.
    pub fn note_records(&mut self, records: &[MetadataRecord], image: &Image) {
        for record in records {
            let (topic, indexes) = match record {
                MetadataRecord::Partition(it) => (it.topic_id, it.partition_id..=it.partition_id),
                MetadataRecord::PartitionChange(it) => (it.topic_id, it.partition_id..=it.partition_id),
                MetadataRecord::RemoveTopic(it) => (it.topic_id, 0..=i32::MAX),
                _ => continue,
            };
            let changed = (TopicId(topic.0), *indexes.start())..=(TopicId(topic.0), *indexes.end());
            self.0.extract_if(changed, |id, known| !is_leaderless_in(image, *id, known.leader_epoch)).for_each(drop);
        }
    }

    fn insert(&mut self, broker: BrokerId, broker_epoch: i64, report: LogReport, now: Instant) {
        let LogReport { partition, leader_epoch, log } = report;
        let empty =
            Reports { leader_epoch, logs: BTreeMap::new(), first_reported_at: now, waits_since: None, warned_at: None };
        self.0.entry(partition).or_insert(empty).logs.insert(broker, (broker_epoch, log));
    }
}

fn is_leaderless_in(image: &Image, id: PartitionId, epoch: LeaderEpoch) -> bool {
    image.topics.partition(id).is_some_and(|partition| partition.leader.is_none() && partition.leader_epoch == epoch)
}

/// Stores the log reports of a heartbeat, and elects leaders where the reports allow it.
pub fn take_reports(
    state: &ControllerState,
    draft: &mut ImageDraft,
    broker: BrokerId,
    epoch: i64,
    mut reports: Vec<LogReport>,
) {
    let image = &state.image;
    reports.retain(|report| is_leaderless_in(image, report.partition, report.leader_epoch));
    let reported: Vec<PartitionId> = reports.iter().map(|report| report.partition).collect();
    {
        let mut leaderless = state.leaderless.borrow_mut();
        reports.into_iter().for_each(|report| leaderless.insert(broker, epoch, report, state.now));
    }
    let mut updater = PartitionUpdater::new(state, None);
    for id in &reported {
        updater.change(draft, *id, |change, rules| change.election = rules.election());
    }
    wait_for_absent_replicas(state, draft.image(), &reported);
}

/// Starts the election wait for partitions that still have no leader, and logs which brokers they wait for.
fn wait_for_absent_replicas(state: &ControllerState, image: &Image, reported: &[PartitionId]) {
    let mut leaderless = state.leaderless.borrow_mut();
    let (mut waiting, mut blocked) = (Warning::default(), Warning::default());
    for &id in reported {
        let Some(partition) = image.topics.partition(id).filter(|partition| partition.leader.is_none()) else {
            continue;
        };
        let Some(comparison) = leaderless.comparison(state, image, id, partition, None) else { continue };
        let has_trusted = comparison.trusted().is_some();
        let is_undecided = comparison.reports == ReportState::Pending || comparison.candidates.is_empty();
        let is_here =
            |replica: &BrokerId| comparison.candidates.iter().any(|it| it.broker == *replica && it.is_in_place);
        let absent: Vec<BrokerId> = partition.replicas.iter().copied().filter(|replica| !is_here(replica)).collect();
        let reports = leaderless.0.get_mut(&id).expect("the heartbeat has just reported it");
        if has_trusted != reports.waits_since.is_some() {
            (reports.waits_since, reports.warned_at) = (has_trusted.then_some(state.now), None);
        }
        // Delay the warning: the first broker to return is often not eligible, and the others follow within moments.
        let is_early = !has_trusted && state.now < reports.first_reported_at + state.options.times.election_wait;
        if !is_undecided && !is_early && reports.warned_at.is_none_or(|at| at + WARNING_INTERVAL <= state.now) {
            reports.warned_at = Some(state.now);
            if has_trusted { &mut waiting } else { &mut blocked }.add(id, absent);
        }
    }
    if let Some((partition, partitions, brokers)) = waiting.fields(image) {
        tracing::warn!(
            partition,
            partitions,
            ?brokers,
            wait_ms = state.options.times.election_wait.as_millis() as u64,
            "the leader election waits for the replicas on these brokers, whose logs may have more records"
        );
    }
    if let Some((partition, partitions, brokers)) = blocked.fields(image) {
        tracing::warn!(
            partition,
            partitions,
            ?brokers,
            "no leader can be elected: the running replicas may lack acknowledged records. Start these brokers with their \
             disks, or elect the best running replica with `ottla partition elect --all --unclean`"
        );
    }
}

const WARNING_INTERVAL: std::time::Duration = std::time::Duration::from_secs(60);

/// Aggregates the partitions of one heartbeat into a single log message.
#[derive(Default)]
struct Warning {
    first: Option<PartitionId>,
    count: usize,
    brokers: BTreeSet<i32>,
}

impl Warning {
    fn add(&mut self, id: PartitionId, absent: Vec<BrokerId>) {
        self.first.get_or_insert(id);
        self.count += 1;
        self.brokers.extend(absent.into_iter().map(BrokerId::value));
    }

    fn fields(self, image: &Image) -> Option<(String, usize, BTreeSet<i32>)> {
        let (topic, index) = self.first?;
        Some((format!("{}-{index}", image.topics.by_id(topic)?.name), self.count, self.brokers))
    }
}

#[cfg(test)]
mod tests;
