//! A stand-in for the controller in these tests, which consumes the quorum's events and records them.
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorum::kraft::{Event, Events};
use record::{LeaderEpoch, Offset, OffsetAndEpoch};

/// What a node's event listener has received: the committed records, snapshots and leadership changes.
#[derive(Debug, Default)]
pub struct Observed {
    pub values: Vec<Bytes>,
    pub end: OffsetAndEpoch,
    pub snapshots: usize,
    pub leading: Option<(LeaderEpoch, Offset)>,
    pub failed: Option<String>,
}

pub async fn follow(mut events: Events, seen: Arc<Mutex<Observed>>) {
    while let Some(event) = events.next().await {
        match event {
            Event::Batch { base, end, records, .. } => {
                let mut seen = seen.lock().unwrap();
                assert_eq!(base, seen.end.offset, "a gap");
                assert!(end > seen.end);
                seen.values.extend(records);
                seen.end = end;
            }
            Event::Snapshot { id, mut records } => {
                let mut values = Vec::new();
                while let Some(piece) = records.next().await {
                    values.extend(piece.expect("the snapshot can be read"));
                }
                let mut seen = seen.lock().unwrap();
                assert!(id > seen.end);
                (seen.values, seen.end) = (values, id);
                seen.snapshots += 1;
            }
            Event::Leading { epoch, next } => {
                let mut seen = seen.lock().unwrap();
                assert!(next >= seen.end.offset && seen.leading.is_none());
                seen.leading = Some((epoch, next));
            }
            Event::Resigned { epoch } => {
                let was = seen.lock().unwrap().leading.take();
                assert_eq!(was.map(|(epoch, _)| epoch), Some(epoch));
            }
            Event::Failed { reason } => seen.lock().unwrap().failed = Some(reason),
        }
    }
}
