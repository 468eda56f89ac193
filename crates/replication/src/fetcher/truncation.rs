//! Truncates or resets the logs that a Fetch response shows not to fit their leader's. All logs of one response are
//! changed together and share their syncs, since there may be thousands after a failover or a long outage.
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;

use connections::{CallError, Connection};
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use record::{BrokerId, LeaderEpoch, Offset, TopicPartition};

use super::Fetcher;
use crate::Partition;
use crate::partition::{FetchPosition, FollowerError};

/// The special timestamps of ListOffsets. For a follower they return the leader's log end offset and log start offset.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// A partition of a response, and the position that the request had for it.
pub(super) struct Asked {
    pub partition: Arc<Partition>,
    pub position: FetchPosition,
}

/// How a log is made to fit its leader's.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Repair {
    /// The log is emptied, since it ends below the leader's removal horizon, or has missed a restore.
    CopyAgain { start: Offset, sets_aside: bool },
    /// The log ends below the leader's log start offset.
    Reset { start: Offset },
    /// The log is emptied and reported, since it may have values that its leader lacks.
    SetAside,
    /// The log goes beyond the offset at which this epoch ends in the leader's log.
    Truncate { epoch: LeaderEpoch, end: Offset },
}

type BegunRepair<'a> = Pin<Box<dyn Future<Output = Result<(), FollowerError>> + Send + 'a>>;

impl Repair {
    fn begin(self, Asked { partition, position }: &Asked) -> BegunRepair<'_> {
        match self {
            Self::CopyAgain { start, sets_aside } => Box::pin(partition.empty_for_copy(position, start, sets_aside)),
            Self::Reset { start } => Box::pin(partition.begin_at_leader_start(position, start)),
            Self::SetAside => Box::pin(partition.restart_copy(position, true)),
            Self::Truncate { epoch, end } => Box::pin(partition.truncate_to_leader(position, epoch, end)),
        }
    }
}

impl Fetcher {
    /// Repairs the logs of each log directory together. The fetcher goes on without those of a directory that is late,
    /// and each of them tells it when it can be fetched again.
    pub(super) async fn repair(&self, repairs: Vec<(Asked, Repair)>) {
        let mut by_directory: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (asked, repair) in repairs {
            self.note_failure(&asked, "its log does not fit the leader's, and is being truncated");
            by_directory.entry(asked.partition.directory().id()).or_default().push((asked, repair));
        }
        for repairs in by_directory.into_values() {
            let (fetcher, first) = (self.clone(), repairs[0].0.partition.clone());
            let work = async move {
                let mut begun = Vec::new();
                for (asked, repair) in &repairs {
                    begun.push((asked, repair.begin(asked)));
                }
                for (asked, repair) in begun {
                    if let Err(error) = repair.await {
                        fetcher.failed(asked, &error);
                    }
                }
            };
            self.await_or_detach(&first, work).await;
        }
    }

    /// Handles OFFSET_OUT_OF_RANGE: truncates a log if it ends after the leader's, or resets it if it ends before the
    /// leader's log start offset.
    pub(super) async fn handle_out_of_range(&self, connection: &Connection, all: Vec<Asked>) -> Result<(), CallError> {
        let (mut diverging, mut behind) = (Vec::new(), Vec::new());
        for (asked, leader_end) in self.offsets_at(connection, all, LATEST).await? {
            let FetchPosition { leader_epoch, from, last_epoch, .. } = asked.position;
            // After a metadata rollback this log may have epochs that the leader has not reached. The leader rejects
            // every fetch until the records of those epochs are truncated.
            if leader_end < from || last_epoch > Some(leader_epoch) {
                let epoch = last_epoch.unwrap_or(LeaderEpoch::NONE).min(leader_epoch);
                diverging.push((asked, Repair::Truncate { epoch, end: leader_end }));
            } else {
                behind.push(asked);
            }
        }
        self.repair(diverging).await;
        let (starts, mut resets) = (self.offsets_at(connection, behind, EARLIEST).await?, Vec::new());
        for (asked, leader_start) in starts {
            let Asked { partition, position } = &asked;
            if partition.has_missed_restore(position, leader_start) {
                tracing::warn!(
                    partition = %partition.name(), log_start = position.log_start.0, leader_start = leader_start.0,
                    "this replica is emptied and copied again, since it lacks records that a restore has brought back"
                );
                let sets_aside = partition.log().ends().log_start < position.from;
                resets.push((asked, Repair::CopyAgain { start: leader_start, sets_aside }));
                continue;
            }

            // The leader's log may have changed meanwhile, so that an offset is in range again.
            if leader_start < position.from && leader_start >= position.log_start {
                continue;
            }

            // During a restore a leader refuses a log that ends at its start, if it cannot check that for divergence.
            if leader_start < position.from || leader_start == position.from && !partition.is_restoring() {
                self.delay_for(&asked, "its fetch offset is out of range");
                continue;
            }
            tracing::info!(
                partition = %asked.partition.name(), log_end = asked.position.from.0, log_start = leader_start.0,
                "resetting the log to the leader's log start offset, since the leader has deleted the earlier records"
            );
            resets.push((asked, Repair::Reset { start: leader_start }));
        }
        self.repair(resets).await;
        Ok(())
    }

    /// Returns the partitions with the leader's offsets for this timestamp, and backs off from those that get none.
    async fn offsets_at(
        &self,
        connection: &Connection,
        wanted: Vec<Asked>,
        timestamp: i64,
    ) -> Result<Vec<(Asked, Offset)>, CallError> {
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let partitions = wanted.iter().map(|asked| (asked.partition.name(), asked.position.leader_epoch));
        let request = offsets_request(self.common.node, partitions, timestamp);
        let version = self.common.cluster.load().metadata_version.list_offsets_version();
        let timeout = self.common.settings.request_timeout;
        let response = connection.call_within(&request, version..=version, timeout).await?;
        let mut offsets = BTreeMap::new();
        for topic in &response.topics {
            let found = topic.partitions.iter().filter(|found| found.error_code == 0 && found.offset >= 0);
            offsets.extend(found.map(|found| ((&*topic.name, found.partition_index), Offset(found.offset))));
        }
        let mut found = Vec::new();
        for asked in wanted {
            let name = asked.partition.name();
            match offsets.get(&(&*name.topic, name.partition)).copied() {
                Some(offset) => found.push((asked, offset)),
                None => {
                    self.delay_for(&asked, "its fetch offset is out of range, and the leader does not list its offsets")
                }
            }
        }
        Ok(found)
    }
}

pub(super) fn offsets_request<'p>(
    node: BrokerId,
    partitions: impl Iterator<Item = (&'p TopicPartition, LeaderEpoch)>,
    timestamp: i64,
) -> ListOffsetsRequest {
    let mut by_topic: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for (name, epoch) in partitions {
        let (partition_index, current_leader_epoch) = (name.partition, epoch.0);
        let wanted = ListOffsetsPartition { partition_index, current_leader_epoch, timestamp, ..Default::default() };
        by_topic.entry(&name.topic).or_default().push(wanted);
    }
    let topic =
        |(name, partitions): (&str, _)| ListOffsetsTopic { name: name.into(), partitions, ..Default::default() };
    ListOffsetsRequest { replica_id: node.0, topics: by_topic.into_iter().map(topic).collect(), ..Default::default() }
}
