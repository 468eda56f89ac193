//! Keeps a producer's batches in order after its first one was refused for lack of memory. A log takes an unknown
//! producer at any sequence number, so a batch that was already on its way could overtake the retry. Remembering each
//! refused producer would take the memory that is lacking, so only its connection is marked.
use std::sync::atomic::Ordering;

use record::BatchView;
use replication::partition::Partition;
use storage::producer_state::ProducerBatch;

use crate::request_context::Call;

pub const CLOSE_REASON: &str =
    "a batch may follow one that was refused for lack of memory, so the producer must send them again in order";

#[cold]
pub fn note_refused(call: &Call) {
    call.peer.has_refused_batch.store(true, Ordering::Relaxed);
    call.broker.producer_creators.note_refused(call.broker.env.clock.now());
}

#[cold]
pub fn note_added(call: &Call) {
    call.broker.producer_creators.note_added(call.client_id(), &call.peer.host(), 1);
}

/// Whether this batch might overtake one that was refused on its connection.
#[inline]
pub fn may_overtake(call: &Call, partition: &Partition, records: &[u8]) -> bool {
    if !call.peer.has_refused_batch.load(Ordering::Relaxed) {
        return false;
    }
    let producer = BatchView::parse(records).ok().and_then(|batch| ProducerBatch::of(&batch));
    producer.is_some_and(|producer| partition.log().may_be_out_of_order(&producer))
}
