//! The CRCs of the metadata log's last batches. A follower sends that of its last one with each Fetch, and the leader
//! compares it with its own without a read.
use std::collections::VecDeque;

use record::{Batches, OffsetAndEpoch};

/// Each entry has the end of a batch and its CRC.
#[derive(Default)]
pub struct RecentBatches(VecDeque<(OffsetAndEpoch, u32)>);

const BATCHES_MAX: usize = 64;

impl RecentBatches {
    pub fn new(last: Option<(OffsetAndEpoch, u32)>) -> Self {
        Self(last.into_iter().collect())
    }

    pub fn note_append(&mut self, batches: &[u8]) {
        for batch in Batches::new(batches).map_while(Result::ok) {
            if self.0.len() == BATCHES_MAX {
                self.0.pop_front();
            }
            let end = OffsetAndEpoch { epoch: batch.partition_leader_epoch(), offset: batch.next_offset() };
            self.0.push_back((end, batch.crc()));
        }
    }

    pub fn crc_before(&self, end: OffsetAndEpoch) -> Option<u32> {
        self.0.iter().rfind(|(known, _)| *known == end).map(|(_, crc)| *crc)
    }
}
