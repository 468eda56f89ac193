//! Applies the memory limit for producer states to the requests that add one without a Produce request.
use broker_services::transactions::each;
use coordinator::transaction::{Partitions, Producer, TransactionState};
use data_plane::request_context::Call;
use protocol::ErrorCode;
use record::Sequence;
use storage::Log;
use storage::producer_state::{PRODUCER_BYTES, ProducerBatch};

/// Refuses the request, as Produce does, if the broker has no memory for a new producer state or another aborted transaction.
pub(super) fn admit(call: &Call, log: &Log, batch: &ProducerBatch) -> Result<(), ErrorCode> {
    let creators = &call.broker.producer_creators;
    let Ok(adds_state) = log.admit_later_batch(batch) else {
        creators.note_refused(call.broker.env.clock.now());
        return Err(ErrorCode::CoordinatorNotAvailable);
    };

    if adds_state {
        creators.note_added(call.client_id(), &call.peer.host(), PRODUCER_BYTES);
    }
    Ok(())
}

/// A marker adds its producer to a partition even if the transaction has no record there, and cannot be refused. So the
/// partitions are checked when they are added, as far as this broker has replicas of them.
pub(super) fn admit_markers(
    call: &Call,
    transactional_id: &str,
    producer: Producer,
    partitions: &Partitions,
) -> Result<(), ErrorCode> {
    // A producer that has had a transaction is not new, even if a partition has forgotten it.
    let is_new =
        call.broker.transactions.describe(transactional_id).is_ok_and(|it| it.state == TransactionState::Empty);
    let sequence = if is_new { Sequence(0) } else { Sequence::NONE };

    let Producer { id, epoch } = producer;
    let batch = ProducerBatch { id, epoch, first_sequence: sequence, last_sequence: sequence, transactional: true };
    let mut replicas = each(partitions).filter_map(|(topic, index)| call.broker.replicas.partition(&topic, index));
    replicas.try_for_each(|replica| admit(call, &replica.log(), &batch))
}
