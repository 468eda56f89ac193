//! Loads a coordinator's state by replaying its partition of the internal topic from the log start offset.
use bytes::{Bytes, BytesMut};
use metadata::Image;
use record::{Batches, Decompressor, Offset, Records};
use replication::partition::{Fetch, Visibility};
use storage::Slice;

use super::shard::Shard;
use super::state_machine::Coordinator;

/// The maximum decompressed size of a batch. The batches that a coordinator writes are far smaller.
const BATCH_BYTES_MAX: usize = 256 << 20;

pub(super) enum LoadError {
    /// The state does not fit beside that of the other shards.
    OutOfMemory,
    Unreadable(String),
}

impl From<String> for LoadError {
    fn from(reason: String) -> Self {
        Self::Unreadable(reason)
    }
}

/// Replays the whole log and returns its end offset. Records above the high watermark are included, because a leader
/// never truncates them and so they will be committed.
pub(super) async fn replay<C: Coordinator>(shard: &Shard<C>, image: &Image) -> Result<Offset, LoadError> {
    let partition = shard.partition();
    let ends = partition.ends(Some(shard.epoch())).map_err(|error| format!("{error:?}"))?;
    if partition.log().has_unknown_end() {
        shard.set_loading_at(ends.log_end);
        return Err(format!("acknowledged records from offset {} on may be lost", ends.log_end).into());
    }

    let mut decompressor = Decompressor::default();
    let mut charge = shard.charge.begin_load();
    let mut from = ends.log_start;
    // The leader epochs of a partition that was created after a restore begin at 0, and say nothing about that restore.
    let mut restores = image.restores();
    restores.retain(|restore| restore.of((partition.topic_id(), shard.index())) > Offset::ZERO);
    while from < ends.log_end {
        shard.set_loading_at(from);
        let fetch = Fetch {
            from,
            bytes_max: charge.read_bytes(),
            minimum_one: true,
            visibility: Visibility::Debugging,
            leader_epoch: Some(shard.epoch()),
            last_fetched_epoch: None,
        };
        let fetched = partition.read(&fetch).await.map_err(|error| format!("offset {from}: {error:?}"))?;
        let bytes = gather(shard, fetched.slices).await?;
        let before = from;
        for batch in Batches::new(&bytes) {
            let batch = batch.map_err(|error| format!("offset {from}: {error:?}"))?;
            from = batch.next_offset();
            while restores.first().is_some_and(|restore| restore.epoch <= batch.partition_leader_epoch()) {
                shard.replay_restore(restores.remove(0));
            }
            let body = decompressor.body(&batch, BATCH_BYTES_MAX).map_err(|error| format!("{error:?}"))?;
            for record in Records::new(&batch, body).map_err(|error| format!("{error:?}"))? {
                let record = record.map_err(|error| format!("offset {}: {error:?}", batch.base_offset()))?;
                shard.replay(&batch, &record).map_err(|error| format!("offset {}: {error}", record.offset))?;
            }
        }
        if from == before {
            return Err(format!("nothing can be read at offset {from}, below the end {}", ends.log_end).into());
        }
        if !charge.admits(bytes.len(), || shard.measure()) {
            return Err(LoadError::OutOfMemory);
        }
    }
    restores.into_iter().for_each(|restore| shard.replay_restore(restore));
    Ok(from)
}

async fn gather<C: Coordinator>(shard: &Shard<C>, slices: Vec<Slice>) -> Result<Bytes, String> {
    let mut all = BytesMut::new();
    for slice in slices {
        match slice {
            Slice::Memory(bytes) => all.extend_from_slice(&bytes),
            Slice::File(slice) => {
                let read = shard.partition().read_cold(slice).await;
                all.extend_from_slice(&read.map_err(|error| format!("{error:?}"))?);
            }
        }
    }
    Ok(all.freeze())
}
