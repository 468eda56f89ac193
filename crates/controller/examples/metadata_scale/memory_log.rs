//! A metadata log without a disk or other voters. It commits each batch at once, and keeps none.
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Instant;

use bytes::Bytes;
use controller::metadata_log_interface::{Batches, Event, Events, MetadataLog, ProposeError, Quorum};
use env::BoxFuture;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch, Timestamp};
use tokio::sync::mpsc;

pub const CLUSTER_ID: &str = "Ottla-bench-cluster-id";
pub const VOTER: BrokerId = BrokerId(0);
pub const EPOCH: LeaderEpoch = LeaderEpoch(1);

pub struct MemoryLog {
    events: mpsc::UnboundedSender<Event>,
    appended: Mutex<Appended>,
}

/// What has been appended so far.
#[derive(Clone, Copy)]
pub struct Appended {
    pub end: Offset,
    pub bytes: usize,
    pub last_at: Instant,
}

impl MemoryLog {
    /// A log that ends at `end`, and whose first event is `first`.
    pub fn new(end: Offset, first: Event) -> (Arc<Self>, Box<dyn Events>) {
        let (events, receiver) = mpsc::unbounded_channel();
        drop(events.send(first));
        let appended = Mutex::new(Appended { end, bytes: 0, last_at: Instant::now() });
        (Arc::new(Self { events, appended }), Box::new(Receiver(receiver)))
    }

    pub fn appended(&self) -> MutexGuard<'_, Appended> {
        self.appended.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl MetadataLog for MemoryLog {
    fn next_offset(&self) -> Offset {
        self.appended().end
    }

    fn high_watermark(&self) -> Option<Offset> {
        Some(self.next_offset())
    }

    fn quorum(&self) -> Quorum {
        Quorum {
            cluster_id: CLUSTER_ID.into(),
            voters: vec![VOTER],
            caught_up_at: Vec::new(),
            kraft_version: 0,
            blocking_upgrade: vec![VOTER],
        }
    }

    fn upgrade_kraft_version(&self, _: LeaderEpoch) -> Result<(), ProposeError> {
        Ok(())
    }

    fn propose(&self, epoch: LeaderEpoch, base: Offset, records: Vec<Bytes>) -> Result<(), ProposeError> {
        let mut appended = self.appended();
        let bytes = appended.bytes + records.iter().map(Bytes::len).sum::<usize>();
        *appended = Appended { end: base + records.len() as i64, bytes, last_at: Instant::now() };
        let end = OffsetAndEpoch { offset: appended.end, epoch };
        let committed = Event::Batch { base, end, append_time: Timestamp(0), records };
        self.events.send(committed).map_err(|_| ProposeError::Closed)
    }

    fn take_snapshot(&self, _: OffsetAndEpoch, _: Batches) {}

    fn close(&self) -> BoxFuture<()> {
        Box::pin(async {})
    }
}

struct Receiver(mpsc::UnboundedReceiver<Event>);

impl Events for Receiver {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Event>> {
        self.0.poll_recv(context)
    }
}
