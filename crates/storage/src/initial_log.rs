//! Formats a directory that has one log from the start, without the threads of an open directory.
use std::io;
use std::path::Path;

use env::Env;
use env::disk::{create_dir_all, replace_file};
use record::{Batches, Offset, Timestamp, TopicId, TopicPartition};

use crate::checkpoint::{CheckpointBuilder, CheckpointEntryView};
use crate::journal::record::SegmentPosition;
use crate::leader_epochs::LeaderEpochs;
use crate::log::state::LogPosition;
use crate::meta_properties::{self, MetaProperties};
use crate::producer_state::ProducerState;
use crate::recovery::{OpenError, io_error};
use crate::segment::{BatchPosition, FileKind, SegmentSummary, file_name};
use crate::settings::{Durability, Settings};
use crate::{log_dir, log_dir_layout};

const LOG_ID: u64 = 1;

pub struct InitialLog<'a> {
    pub name: TopicPartition,
    pub topic_id: TopicId,
    /// The log start offset and the high watermark.
    pub start: Offset,
    /// Valid batches without producers that follow each other from `start` on. They must fit into one segment.
    pub batches: &'a [u8],
}

impl InitialLog<'_> {
    /// Creates and syncs the directory, with the ids of `properties`. The log's indexes are built when it is read.
    pub fn format(
        &self,
        env: &Env,
        path: &Path,
        properties: &MetaProperties,
        settings: &Settings,
    ) -> Result<(), OpenError> {
        let mut segment = SegmentSummary::empty(self.start, Timestamp(env.clock.wall_ms()));
        let mut epochs = LeaderEpochs::default();
        for batch in Batches::new(self.batches) {
            let batch = batch.map_err(|error| io_error(path, &io::Error::other(error.to_string())))?;
            segment.add(&BatchPosition::of(&batch, segment.size_bytes));
            epochs.assign(batch.partition_leader_epoch(), batch.base_offset());
        }
        let (end, place) = (segment.end_offset, SegmentPosition { segment: self.start, position: segment.size_bytes });
        let mut checkpoint = CheckpointBuilder::new();
        checkpoint.push(&CheckpointEntryView {
            log_id: LOG_ID,
            topic_id: self.topic_id,
            name: &self.name,
            durability: Durability::Flush,
            end,
            synced: LogPosition { offset: end, place },
            tiered_start: None,
            log_start: self.start,
            may_have_hole: false,
            high_watermark: self.start,
            // A log of LSN 0 counts as not durable. This is the commit with which the first start opens the journal.
            lsn: 1,
            compacted_end: self.start,
            segments: &[segment],
            epochs: &epochs,
            faulty: &[],
            producers: &ProducerState::new(end),
        });
        let (disk, log) = (&*env.disk, path.join(log_dir_layout::log_dir_name(&self.name, LOG_ID)));
        let file = log.join(file_name(self.start, 0, FileKind::Log));
        create_dir_all(disk, &log)
            .and_then(|()| replace_file(disk, &file, self.batches))
            .map_err(|error| io_error(&file, &error))?;
        log_dir::format_with_logs(disk, path, settings, &checkpoint, LOG_ID + 1)?;
        Ok(meta_properties::replace(disk, path, properties)?)
    }
}
