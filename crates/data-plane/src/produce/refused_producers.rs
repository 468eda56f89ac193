//! Keeps a producer's batches in order after its first one was refused while memory is short. A log takes an unknown
//! producer at any sequence number, so a batch that was already on its way could overtake the retry. Remembering each
//! refused producer would take the memory that is lacking, so only its connection is marked.
use std::sync::atomic::Ordering;

use record::{BatchView, Sequence};
use replication::partition::Partition;
use storage::producer_state::{PRODUCER_BYTES, ProducerBatch};

use crate::request_context::Call;

pub const CLOSE_REASON: &str =
    "a batch may follow one that was refused while memory was short, so the producer must send them again in order";

#[cold]
pub fn note_refused(call: &Call) {
    call.peer.has_refused_batch.store(true, Ordering::Relaxed);
    call.broker.producer_creators.note_refused(call.broker.env.clock.now());
}

/// A log notes the batches that it refuses for other reasons, but only below the limit. Connections are marked from half
/// of that, so that no refusal is missed while the use changes.
#[cold]
pub fn keep_order_if_short(call: &Call, partition: &Partition, records: &[u8]) {
    let memory = partition.directory().producer_memory();
    if memory.used_bytes >= memory.limit_bytes / 2 && unknown_producer(partition, records).is_some() {
        call.peer.has_refused_batch.store(true, Ordering::Relaxed);
    }
}

#[cold]
pub fn note_added(call: &Call) {
    call.broker.producer_creators.note_added(call.client_id(), &call.peer.host(), PRODUCER_BYTES);
}

/// Whether this batch might overtake one that was refused on its connection.
#[inline]
pub fn may_overtake(call: &Call, partition: &Partition, records: &[u8]) -> bool {
    if !call.peer.has_refused_batch.load(Ordering::Relaxed) {
        return false;
    }
    unknown_producer(partition, records).is_some_and(|producer| producer.first_sequence > Sequence(0))
}

/// The batch's producer fields, if the log has no state by which to order its batches.
fn unknown_producer(partition: &Partition, records: &[u8]) -> Option<ProducerBatch> {
    let producer = ProducerBatch::of(&BatchView::parse(records).ok()?)?;
    (!partition.log().has_producer(producer.id)).then_some(producer)
}
