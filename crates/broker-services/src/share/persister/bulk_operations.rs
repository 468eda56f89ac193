//! Runs a persister operation for many partitions of a group, with bounded concurrency so that no queue overflows.
use std::collections::BTreeMap;

use coordinator::group::{ShareInitialization, SharePartitions};
use protocol::{ErrorCode, Uuid};

use super::{SharePersister, share_key};
use crate::future_combinators::{BoxedFuture, join_all};

const AT_ONCE: usize = 1000;

/// One result for each partition, by topic id and partition index.
pub type PerPartition<T> = BTreeMap<(Uuid, i32), T>;

impl SharePersister {
    pub async fn each<T: Unpin, F: Future<Output = T> + Send>(
        &self,
        partitions: Vec<(Uuid, i32)>,
        submit: impl Fn((Uuid, i32)) -> F,
    ) -> PerPartition<T> {
        let mut each = PerPartition::new();
        for some in partitions.chunks(AT_ONCE) {
            let asked = some.iter().map(|partition| -> BoxedFuture<'_, T> { Box::pin(submit(*partition)) });
            each.extend(some.iter().copied().zip(join_all(asked.collect()).await));
        }
        each
    }

    /// Initializes the share state of all these partitions, and returns those that failed.
    pub async fn initialize_all(&self, initialization: &ShareInitialization) -> PerPartition<ErrorCode> {
        let ShareInitialization { group_id, state_epoch, partitions } = initialization;
        let initialize = |id| self.initialize(share_key(group_id, id), *state_epoch, partitions[&id]);
        failed(self.each(partitions.keys().copied().collect(), initialize).await)
    }

    /// Deletes the share state of all these partitions, and returns those that failed.
    pub async fn delete_all(&self, group_id: &str, partitions: &SharePartitions) -> PerPartition<ErrorCode> {
        let all = partitions.iter().flat_map(|(topic_id, indexes)| indexes.iter().map(|index| (*topic_id, *index)));
        let delete = |id| self.delete(share_key(group_id, id));
        failed(self.each(all.collect(), delete).await)
    }
}

fn failed(each: PerPartition<Result<(), ErrorCode>>) -> PerPartition<ErrorCode> {
    each.into_iter().filter_map(|(partition, done)| Some((partition, done.err()?))).collect()
}
