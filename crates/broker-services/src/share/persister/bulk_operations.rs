//! Runs a persister operation for many partitions of a group, with bounded concurrency so that no queue overflows.
use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::group::{ShareInitialization, SharePartitions};
use coordinator::share_state::ShareKey;
use protocol::{ErrorCode, Uuid};

use super::SharePersister;
use crate::future_combinators::{BoxedFuture, join_all};

const AT_ONCE: usize = 1000;
/// Each operation makes copies of the group's id, so fewer run at once if that is long.
const GROUP_ID_BYTES_MAX: usize = 256 << 10;

/// One result for each partition, by topic id and partition index.
pub type PerPartition<T> = BTreeMap<(Uuid, i32), T>;

impl SharePersister {
    pub async fn each<T: Unpin, F: Future<Output = T> + Send>(
        &self,
        group_id: &str,
        partitions: Vec<(Uuid, i32)>,
        submit: impl Fn(ShareKey) -> F,
    ) -> PerPartition<T> {
        let at_once = (GROUP_ID_BYTES_MAX / group_id.len().max(1)).clamp(1, AT_ONCE);
        let group_id: Arc<str> = group_id.into();
        let key = |&(topic_id, partition): &(Uuid, i32)| ShareKey { group_id: group_id.clone(), topic_id, partition };

        let mut each = PerPartition::new();
        for some in partitions.chunks(at_once) {
            let asked = some.iter().map(|partition| -> BoxedFuture<'_, T> { Box::pin(submit(key(partition))) });
            each.extend(some.iter().copied().zip(join_all(asked.collect()).await));
        }
        each
    }

    /// Initializes the share state of all these partitions, and returns those that failed.
    pub async fn initialize_all(&self, initialization: &ShareInitialization) -> PerPartition<ErrorCode> {
        let ShareInitialization { group_id, state_epoch, partitions } = initialization;
        let initialize = |share: ShareKey| {
            let start_offset = partitions[&(share.topic_id, share.partition)];
            self.initialize(share, *state_epoch, start_offset)
        };
        failed(self.each(group_id, partitions.keys().copied().collect(), initialize).await)
    }

    /// Deletes the share state of all these partitions, and returns those that failed.
    pub async fn delete_all(&self, group_id: &str, partitions: &SharePartitions) -> PerPartition<ErrorCode> {
        let all = partitions.iter().flat_map(|(topic_id, indexes)| indexes.iter().map(|index| (*topic_id, *index)));
        failed(self.each(group_id, all.collect(), |share| self.delete(share)).await)
    }
}

fn failed(each: PerPartition<Result<(), ErrorCode>>) -> PerPartition<ErrorCode> {
    each.into_iter().filter_map(|(partition, done)| Some((partition, done.err()?))).collect()
}
