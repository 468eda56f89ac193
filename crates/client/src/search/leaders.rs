//! The leaders of a topic's partitions, and lookups of offsets that go to all of them at once. A partition whose leader
//! does not respond is set aside with its error, so that the others can still be read.
use std::collections::BTreeMap;
use std::time::Duration;

use protocol::ErrorCode;
use protocol::list_offsets_request::ListOffsetsRequest;
use record::TopicPartition;

use crate::admin::topics::select_partitions;
use crate::offset_lookup::{LATEST, request_topics};
use crate::{Connection, Error, ErrorKind, Session, partition_name};

pub struct Leaders {
    /// Its timeout bounds each lookup with its retries.
    session: Session,
    pub(super) topic: String,
    /// The leader of each selected partition, or -1.
    pub(super) by_partition: BTreeMap<i32, i32>,
    pub(super) failed: BTreeMap<i32, Error>,
    is_retrying: bool,
}

/// The result of ListOffsets in one partition. Both are -1 if no record is at or after the time.
#[derive(Clone, Copy)]
pub(super) struct Listed {
    pub offset: i64,
    pub timestamp_ms: i64,
}

impl Leaders {
    /// Selects the `wanted` partitions, or all if there are none. A lookup gives up on a partition after `timeout`.
    pub async fn of(session: &Session, topic: &str, wanted: &[i32], timeout: Duration) -> Result<Leaders, Error> {
        let partitions = select_partitions(session, &[topic.to_owned()], wanted).await?;
        let by_partition = partitions.iter().map(|one| (one.partition, -1)).collect();
        let (session, topic) = (session.with_timeout_max(timeout), topic.to_owned());
        let mut leaders = Leaders { session, topic, by_partition, failed: BTreeMap::new(), is_retrying: true };
        leaders.update();
        Ok(leaders)
    }

    /// Gives up on a partition at its first error, for callers that will ask again soon.
    pub fn without_retries(self) -> Leaders {
        Leaders { is_retrying: false, ..self }
    }

    /// Keeps only the first `count` partitions, and returns how many there were.
    pub fn truncate(&mut self, count: usize) -> usize {
        let before = self.by_partition.len();
        if let Some(&first_dropped) = self.by_partition.keys().nth(count) {
            self.by_partition.split_off(&first_dropped);
        }
        before
    }

    /// Counts the offsets that a `read_committed` reader cannot see yet, because they are behind an open transaction.
    pub async fn offsets_held_back(&mut self) -> Result<i64, Error> {
        // In this order, records that arrive between the two lookups are not counted.
        let high_watermarks = self.list_offsets(LATEST, false, &|_| true).await?;
        let stable = self.list_offsets(LATEST, true, &|_| true).await?;
        let held_back = |(index, stable): (&i32, &Listed)| Some(high_watermarks.get(index)?.offset - stable.offset);
        Ok(stable.iter().filter_map(held_back).filter(|count| *count > 0).sum())
    }

    /// Looks up `timestamp` in those partitions that are wanted and have not failed.
    pub(super) async fn list_offsets(
        &mut self,
        timestamp: i64,
        is_committed: bool,
        is_wanted: &(dyn Fn(i32) -> bool + Sync),
    ) -> Result<BTreeMap<i32, Listed>, Error> {
        let (deadline, mut found) = (self.session.deadline(), BTreeMap::new());
        let mut missing: Vec<i32> = self.by_partition.keys().copied().filter(|index| is_wanted(*index)).collect();
        missing.retain(|index| !self.failed.contains_key(index));
        loop {
            let mut codes = BTreeMap::new();
            for (index, outcome) in self.ask_leaders(&missing, timestamp, is_committed).await {
                match outcome {
                    Ok(listed) => drop(found.insert(index, listed)),
                    Err(code) if code.is_retriable() => drop(codes.insert(index, code)),
                    Err(code) => return Err(Error::from_code(&self.topic, code.code(), None)),
                }
            }
            missing.retain(|index| !found.contains_key(index));
            if missing.is_empty() || !self.is_retrying || !self.session.backoff(deadline).await {
                for index in missing {
                    self.failed.insert(index, self.unavailable(index, codes.get(&index).copied()));
                }
                return Ok(found);
            }
            if self.session.topics(std::slice::from_ref(&self.topic)).await.is_ok() {
                self.update();
            }
        }
    }

    /// The result lacks the partitions of leaders that do not respond.
    async fn ask_leaders(
        &self,
        partitions: &[i32],
        timestamp: i64,
        is_committed: bool,
    ) -> Vec<(i32, Result<Listed, ErrorCode>)> {
        let mut by_leader: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        for &index in partitions.iter().filter(|index| self.by_partition[index] >= 0) {
            let partition = TopicPartition::new(self.topic.as_str(), index);
            by_leader.entry(self.by_partition[&index]).or_default().push(partition);
        }
        let (timeout, mut calls) = (self.session.timeout, Vec::new());
        for (leader, partitions) in by_leader {
            let (topics, isolation_level) = (request_topics(&partitions, timestamp), is_committed.into());
            let request = ListOffsetsRequest { replica_id: -1, isolation_level, topics, ..Default::default() };
            let call = move |connection: Connection| async move {
                connection.call_within(&request, 2..=9, timeout).await.ok()
            };
            calls.push((leader, call));
        }
        let responses = self.session.call_each(calls, timeout).await;
        let results = responses.into_values().flat_map(|response| response.topics).flat_map(|topic| topic.partitions);
        let outcomes = results.filter(|result| self.by_partition.contains_key(&result.partition_index)).map(|result| {
            let code = ErrorCode::from_code(result.error_code).unwrap_or(ErrorCode::UnknownServerError);
            let listed = Listed { offset: result.offset, timestamp_ms: result.timestamp };
            (result.partition_index, if code.is_error() { Err(code) } else { Ok(listed) })
        });
        outcomes.collect()
    }

    fn update(&mut self) {
        let cluster = self.session.client.cluster();
        for partition in cluster.topic(&self.topic).map_or(&[][..], |topic| &topic.partitions) {
            self.by_partition.entry(partition.index).and_modify(|leader| *leader = partition.leader);
        }
    }

    fn unavailable(&self, index: i32, code: Option<ErrorCode>) -> Error {
        let place = partition_name(&TopicPartition::new(self.topic.as_str(), index));
        let error = match (code, self.by_partition[&index]) {
            (Some(code), _) => Error::from_code(&place, code.code(), None),
            (None, ..0) => Error::from_code(&place, ErrorCode::LeaderNotAvailable.code(), None),
            (None, leader) => Error::new(format!("{place}: its leader, broker {leader}, does not respond")),
        };
        Error { kind: ErrorKind::Unreachable, ..error }
    }
}
