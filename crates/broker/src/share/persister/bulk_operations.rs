//! Asks the same of many partitions of one group, but of a limited number at a time: a topic of ten thousand partitions
//! must not fill a queue.
use std::collections::BTreeMap;

use coordinator::group::{Initialization, SharePartitions};
use protocol::{ErrorCode, Uuid};
use record::TopicId;

use super::SharePersister;
use crate::futures::{Waits, together};

const AT_ONCE: usize = 1000;

/// The results by topic and partition.
pub type Each<T> = BTreeMap<(Uuid, i32), T>;

impl SharePersister {
    pub async fn each<T: Unpin, F: Future<Output = T> + Send>(
        &self,
        partitions: Vec<(Uuid, i32)>,
        ask: impl Fn((Uuid, i32)) -> F,
    ) -> Each<T> {
        let mut each = Each::new();
        for some in partitions.chunks(AT_ONCE) {
            let asked = some.iter().map(|partition| -> Waits<'_, T> { Box::pin(ask(*partition)) });
            each.extend(some.iter().copied().zip(together(asked.collect()).await));
        }
        each
    }

    /// Returns the partitions that failed.
    pub async fn initialize_all(&self, initialization: &Initialization) -> Each<ErrorCode> {
        let Initialization { group_id, state_epoch, partitions } = initialization;
        let initialize = |partition: (Uuid, i32)| {
            let (topic_id, index) = partition;
            self.initialize(group_id, TopicId(topic_id.0), index, *state_epoch, partitions[&partition])
        };
        failed(self.each(partitions.keys().copied().collect(), initialize).await)
    }

    /// Returns the partitions that failed.
    pub async fn delete_all(&self, group_id: &str, partitions: &SharePartitions) -> Each<ErrorCode> {
        let all = partitions.iter().flat_map(|(topic_id, indexes)| indexes.iter().map(|index| (*topic_id, *index)));
        let delete = |(topic_id, index): (Uuid, i32)| self.delete(group_id, TopicId(topic_id.0), index);
        failed(self.each(all.collect(), delete).await)
    }
}

fn failed(each: Each<Result<(), ErrorCode>>) -> Each<ErrorCode> {
    each.into_iter().filter_map(|(partition, done)| Some((partition, done.err()?))).collect()
}
