//! A test fixture: a share coordinator shard on an in-memory `__share_group_state` partition, with a manual clock.

use std::sync::Arc;
use std::time::Duration;

use coordinator::runtime::{AppendError, Now, PartitionWriter};
use coordinator::share_state::{
    ReadState, ShareKey, ShareStateConfig, ShareStateRecord, ShareStateRequest, ShareStateResponse, ShareStateShard,
    StateBatch, StateOperation, StateSummary, WriteState,
};
use env::Instant;
use protocol::{ErrorCode, Uuid};
use record::Offset;

pub const TOPIC: Uuid = Uuid([7; 16]);
pub const INTERVAL: Duration = Duration::from_secs(300);

/// An in-memory log whose start offset can be advanced.
#[derive(Clone, Default)]
pub struct MemoryLog {
    pub start: usize,
    pub records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    pub refuse_next: Option<AppendError>,
}

impl MemoryLog {
    pub fn end(&self) -> Offset {
        Offset(self.records.len() as i64)
    }
}

impl PartitionWriter<ShareStateRecord> for MemoryLog {
    fn append(&mut self, records: &[ShareStateRecord], _atomic: bool) -> Result<Offset, AppendError> {
        if let Some(error) = self.refuse_next.take() {
            return Err(error);
        }
        self.records.extend(records.iter().map(|record| (record.key(), record.value())));
        Ok(self.end())
    }
}

pub struct TestShard {
    pub config: ShareStateConfig,
    pub log: MemoryLog,
    pub shard: ShareStateShard<u32>,
    pub now: Now,
    /// Whether the high watermark follows the log end offset automatically.
    pub is_committing: bool,
    request_count: u32,
}

impl TestShard {
    pub fn new(updates_per_snapshot: u32) -> TestShard {
        let config = ShareStateConfig { updates_per_snapshot, ..ShareStateConfig::default() };
        let shard = ShareStateShard::new(Arc::new(config.clone()));
        let now = Now { at: Instant(1_000_000_000), wall_ms: 1_000_000, expiry_ms: 1_000_000 };
        let mut world =
            TestShard { config, log: MemoryLog::default(), shard, now, is_committing: true, request_count: 0 };
        world.fail_over();
        world
    }

    /// Simulates a coordinator failover: a new shard loads the log.
    pub fn fail_over(&mut self) {
        self.shard = ShareStateShard::new(Arc::new(self.config.clone()));
        for (offset, (key, value)) in self.log.records.iter().enumerate().skip(self.log.start) {
            self.shard.replay(Offset(offset as i64), Some(key), value.as_deref()).expect("our own records can be read");
        }
        let end = self.log.end();
        self.shard.loaded(&mut self.log, end, end, self.now);
    }

    pub fn request(&mut self, request: &ShareStateRequest) -> ShareStateResponse {
        self.request_count += 1;
        let handle = self.request_count;
        let mut answers = self.shard.request(&mut self.log, request, handle, self.now);
        answers.extend(self.commit());
        answers.into_iter().find(|(to, _)| *to == handle).expect("a response").1
    }

    pub fn commit(&mut self) -> Vec<(u32, ShareStateResponse)> {
        if self.is_committing { self.shard.committed(self.log.end()) } else { Vec::new() }
    }

    pub fn send(&mut self, partition: i32, operation: StateOperation) -> ShareStateResponse {
        self.request(&request(partition, operation))
    }

    pub fn initialize(&mut self, state_epoch: i32, start: i64) -> Result<(), ErrorCode> {
        let start_offset = (start >= 0).then_some(Offset(start));
        done(self.send(0, StateOperation::Initialize { state_epoch, start_offset }))
    }

    pub fn read(&mut self, leader_epoch: i32) -> Result<ReadState, ErrorCode> {
        self.send(0, StateOperation::Read { leader_epoch }).into_read().map_err(|error| error.error_code())
    }

    pub fn write(&mut self, epochs: (i32, i32), start: i64, batches: &[BatchTuple]) -> Result<(), ErrorCode> {
        done(self.send(0, StateOperation::Write(write(epochs, start, -1, batches))))
    }

    pub fn summary(&mut self, partition: i32) -> StateSummary {
        self.send(partition, StateOperation::ReadSummary).into_summary().expect("it is no error")
    }

    /// Advances the clock and runs the due timers. Returns the new offset up to which the log may be pruned, if any.
    pub fn advance(&mut self, span: Duration) -> Option<Offset> {
        self.now.at = self.now.at + span;
        self.now.wall_ms += span.as_millis() as i64;
        self.now.expiry_ms = self.now.wall_ms;
        self.shard.tick(&mut self.log, self.now);
        self.commit();
        self.shard.take_prunable()
    }

    pub fn prune(&mut self, needed_from: Offset) {
        self.log.start = needed_from.0 as usize;
    }
}

pub fn request(partition: i32, operation: StateOperation) -> ShareStateRequest {
    let share = ShareKey { group_id: "g".into(), topic_id: TOPIC, partition };
    ShareStateRequest { share, is_known: true, operation }
}

/// Builds a write. `epochs` is the state epoch and the leader epoch.
pub fn write(epochs: (i32, i32), start: i64, complete: i32, batches: &[BatchTuple]) -> WriteState {
    WriteState {
        state_epoch: epochs.0,
        leader_epoch: epochs.1,
        start_offset: Offset(start),
        delivery_complete_count: complete,
        batches: batches.iter().copied().map(batch).collect(),
    }
}

/// A state batch as first offset, last offset, delivery state and delivery count.
pub type BatchTuple = (i64, i64, i8, i16);

pub fn batch((first, last, delivery_state, delivery_count): BatchTuple) -> StateBatch {
    StateBatch { first_offset: Offset(first), last_offset: Offset(last), delivery_state, delivery_count }
}

pub fn parts(state: &ReadState) -> (i32, Option<i64>, Vec<BatchTuple>) {
    let batches = state
        .batches
        .iter()
        .map(|batch| (batch.first_offset.0, batch.last_offset.0, batch.delivery_state, batch.delivery_count));
    (state.state_epoch, state.start_offset.map(|offset| offset.0), batches.collect())
}

pub fn done(answer: ShareStateResponse) -> Result<(), ErrorCode> {
    answer.into_done().map_err(|error| error.error_code())
}
