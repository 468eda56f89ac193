//! Writes the offsets of groups in one local transaction. Its transactional id fences every earlier coordinator. After an
//! error nobody knows what is stored, so the store must be opened again.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_services::channels::broker_channel::Purpose;
use coordinator::transaction::{Partitions, Producer, TransactionRequest, TransactionState};
use env::collections::Collect;
use metadata::{GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC};
use private_api::links::{CommitLinkOffsets, GroupOffsets, ReadLinkOffsets};
use protocol::ErrorCode;
use record::BrokerId;

use super::point::StoredPoint;
use crate::context::{Context, check_code, into_requests, reserved_id};
use crate::source::Source;
use crate::task::concurrently;

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// The link's transactions are those of before KIP-890, which every `transaction.version` allows.
const TRANSACTION_VERSION: i16 = 0;
const MARKERS_WAIT: Duration = Duration::from_secs(10);
const MARKERS_POLL: Duration = Duration::from_millis(5);
/// The offset that stands for none.
const NO_OFFSET: i64 = -1;
/// About what an offset or a group takes of a request, beside its texts.
const ENTRY_BYTES: usize = 48;

pub(super) struct Store {
    source: Arc<Source>,
    producer: Producer,
    /// The stored offsets of the groups that have been loaded.
    pub groups: BTreeMap<String, GroupOffsets>,
}

impl Store {
    pub async fn open(source: Arc<Source>) -> Result<(Store, StoredPoint), String> {
        let (transactions, id) = (&source.context.broker.transactions, reserved_id(&source.name));
        let timeout_ms = TRANSACTION_TIMEOUT.min(transactions.timeout_max()).as_millis() as i32;
        let request = TransactionRequest::InitProducerId { transactional_id: id.clone(), timeout_ms, known: None };
        let producer = transactions.request(request).await.into_producer().map_err(of_transaction)?;

        let mut store = Store { source, producer, groups: BTreeMap::new() };
        store.load(std::iter::once(&id)).await?;
        let stored = StoredPoint::from_offsets(&store.groups[&id]);
        Ok((store, stored))
    }

    /// Loads those of the groups that are not known yet.
    pub async fn load(&mut self, ids: impl Iterator<Item = &String>) -> Result<(), String> {
        let unknown = ids.filter(|id| !self.groups.contains_key(*id)).cloned().collect();
        let read = read_groups(&self.source.context, unknown).await?;
        self.groups.extend(read.into_iter().map(|(id, offsets)| (id, offsets.unwrap_or_default())));
        Ok(())
    }

    /// Gives loaded groups exactly these offsets, and returns how many have changed. When it returns, their coordinators
    /// serve them.
    pub async fn commit(&mut self, wanted: BTreeMap<String, GroupOffsets>) -> Result<usize, String> {
        let changes = wanted.iter().flat_map(|(id, offsets)| {
            let stored = self.groups.get(id).expect("the caller has loaded the group");
            changes_of(stored, offsets).map(move |(topic, index, entry)| (id, topic, index, entry))
        });
        let changes: Vec<Change<'_>> = changes.collect();

        let count = changes.len();
        if count > 0 {
            self.write(changes).await?;
        }
        self.groups.extend(wanted);
        Ok(count)
    }

    /// Stores a point that differs from the stored one only by its time.
    pub async fn commit_time(&mut self, point: &StoredPoint) -> Result<(), String> {
        let (id, topic) = (reserved_id(&self.source.name), TRANSACTION_STATE_TOPIC.to_owned());
        self.write(vec![(&id, &topic, 0, point.header())]).await?;
        self.groups.entry(id).or_default().insert(topic, [(0, point.header())].into());
        Ok(())
    }

    async fn write(&self, changes: Vec<Change<'_>>) -> Result<(), String> {
        let (context, producer) = (&self.source.context, self.producer);
        let (transactions, id) = (&context.broker.transactions, reserved_id(&self.source.name));
        let version = TRANSACTION_VERSION;

        let indexes = changes.iter().filter_map(|(group, ..)| context.broker.groups.partition_of(group)).collect_set();
        let partitions = Partitions::from([(GROUP_METADATA_TOPIC.to_owned(), indexes)]);
        let by_coordinator = by_coordinator(context, changes, |(group, ..)| group)?;
        let add = TransactionRequest::AddPartitions { transactional_id: id.clone(), producer, partitions, version };
        transactions.request(add).await.into_added().map_err(of_transaction)?;

        let sends = by_coordinator.into_iter().map(|(broker, changes)| self.send(broker, changes));
        concurrently(sends).await.into_iter().collect::<Result<(), String>>()?;

        let end = TransactionRequest::EndTransaction { transactional_id: id.clone(), producer, commits: true, version };
        transactions.request(end).await.into_producer().map_err(of_transaction)?;

        let deadline = context.now() + MARKERS_WAIT;
        while transactions.describe(&id).map_err(of_transaction)?.state != TransactionState::CompleteCommit {
            if context.now() >= deadline {
                return Err(format!("the markers of its transaction are not written to {GROUP_METADATA_TOPIC}"));
            }
            context.sleep(MARKERS_POLL).await;
        }
        Ok(())
    }

    async fn send(&self, broker: BrokerId, changes: Vec<Change<'_>>) -> Result<(), String> {
        let size_of =
            |(group, topic, _, (_, metadata)): &Change<'_>| ENTRY_BYTES + group.len() + topic.len() + metadata.len();
        for changes in into_requests(changes, size_of) {
            let mut groups: BTreeMap<&String, GroupOffsets> = BTreeMap::new();
            for (group, topic, index, entry) in changes {
                groups.entry(group).or_default().entry(topic.clone()).or_default().insert(index, entry);
            }

            let query = CommitLinkOffsets {
                name: self.source.name.clone(),
                producer_id: self.producer.id.0,
                producer_epoch: self.producer.epoch.0,
                groups: groups.into_iter().map(|(id, offsets)| (id.clone(), offsets)).collect(),
            };
            self.source.context.ask(broker, Purpose::LinkCoordinator, &query).await?;
        }
        Ok(())
    }
}

/// A group, a topic, a partition, and the new offset with its metadata.
type Change<'a> = (&'a String, &'a String, i32, (i64, String));

fn changes_of<'a>(
    stored: &'a GroupOffsets,
    wanted: &'a GroupOffsets,
) -> impl Iterator<Item = (&'a String, i32, (i64, String))> {
    let rows = |offsets: &'a GroupOffsets| {
        offsets
            .iter()
            .flat_map(|(topic, partitions)| partitions.iter().map(move |(index, entry)| (topic, *index, entry)))
    };
    let find = |offsets: &'a GroupOffsets, topic: &String, index: i32| offsets.get(topic)?.get(&index);

    let set = rows(wanted).filter(move |(topic, index, entry)| find(stored, topic, *index) != Some(entry));
    let removed = rows(stored).filter(move |(topic, index, _)| find(wanted, topic, *index).is_none());
    set.map(|(topic, index, entry)| (topic, index, entry.clone()))
        .chain(removed.map(|(topic, index, _)| (topic, index, (NO_OFFSET, String::new()))))
}

/// Reads the stable offsets of local groups. One without members and offsets is `None`.
pub(super) async fn read_groups(
    context: &Context,
    ids: Vec<String>,
) -> Result<BTreeMap<String, Option<GroupOffsets>>, String> {
    let mut found = BTreeMap::new();
    for (broker, ids) in by_coordinator(context, ids, |id| id)? {
        for groups in into_requests(ids, |id| ENTRY_BYTES * 8 + id.len()) {
            let query = ReadLinkOffsets { groups };
            let offsets = context.ask(broker, Purpose::LinkCoordinator, &query).await?;
            if offsets.len() != query.groups.len() {
                return Err(format!("broker {broker} has not responded about every group"));
            }
            found.extend(query.groups.into_iter().zip(offsets));
        }
    }
    Ok(found)
}

fn by_coordinator<T>(
    context: &Context,
    items: Vec<T>,
    group_of: impl Fn(&T) -> &str,
) -> Result<BTreeMap<BrokerId, Vec<T>>, String> {
    let image = context.image();
    let leader_of = |group: &str| {
        let index = context.broker.groups.partition_of(group)?;
        image.topics.by_name(GROUP_METADATA_TOPIC)?.partitions.find(index)?.leader
    };

    let mut divided: BTreeMap<BrokerId, Vec<T>> = BTreeMap::new();
    for item in items {
        let group = group_of(&item);
        let leader = leader_of(group).ok_or_else(|| format!("the group {group:.200} has no coordinator"))?;
        divided.entry(leader).or_default().push(item);
    }
    Ok(divided)
}

fn of_transaction(error: ErrorCode) -> String {
    check_code("its transaction", error.code()).err().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_and_removed_offsets_are_written() {
        let offsets = |rows: &[(i32, i64, &str)]| {
            GroupOffsets::from([("t".to_owned(), rows.iter().map(|it| (it.0, (it.1, it.2.to_owned()))).collect())])
        };
        let stored = offsets(&[(0, 5, ""), (1, 5, ""), (2, 5, "a"), (3, 5, "")]);
        let wanted = offsets(&[(0, 5, ""), (1, 4, ""), (2, 5, "b"), (4, 1, "")]);

        let changes: Vec<_> = changes_of(&stored, &wanted).map(|(_, index, (offset, _))| (index, offset)).collect();
        assert_eq!(changes, [(1, 4), (2, 5), (4, 1), (3, -1)]);
    }
}
