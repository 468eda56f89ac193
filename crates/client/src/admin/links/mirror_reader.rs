//! Reads the batches of one mirrored partition on both sides of its link, through the leader of the mirror.
use private_api::links::{Extent, MirrorBatches, ReadMirrorBatches, Side};
use record::TopicPartition;

use super::query_routing::{Retries, unreachable};
use crate::{Error, Session, inspect, partition_name};

/// An offset that is outside of every log, so that a read returns only the log's offsets.
const NO_OFFSET: i64 = -1;

pub(super) struct MirrorReader<'a> {
    pub session: &'a Session,
    partition: TopicPartition,
    leader: i32,
}

impl<'a> MirrorReader<'a> {
    pub fn new(session: &'a Session, topic: &str, index: i32) -> Self {
        let partition = TopicPartition::new(topic, index);
        MirrorReader { session, leader: session.client.cluster().leader(&partition), partition }
    }

    pub async fn read_offsets(&mut self, side: Side) -> Result<MirrorBatches, Error> {
        self.read(side, NO_OFFSET, Extent::OneBatch).await
    }

    /// Retries while the leader changes.
    pub async fn read(&mut self, side: Side, from: i64, extent: Extent) -> Result<MirrorBatches, Error> {
        let (topic, partition) = (self.partition.topic.to_string(), self.partition.partition);
        let query = ReadMirrorBatches { topic, partition, side, from, extent };
        let retries = Retries::begin(self.session);
        loop {
            if self.leader < 0 {
                self.leader = self.session.topics_of([&self.partition]).await?.leader(&self.partition);
            }
            let outcome = match self.leader {
                ..0 => Err(unreachable(format!("{} has no leader", partition_name(&self.partition)))),
                leader => inspect::ask(self.session, leader, &query).await,
            };
            match outcome {
                Ok(batches) => return Ok(batches),
                Err(error) => retries.backoff(error).await?,
            }
            self.leader = -1;
        }
    }
}
