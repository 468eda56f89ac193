//! The marker that ends a transaction in a partition: a commit or an abort.
use coordinator::transaction::Producer;
use record::Timestamp;
use record::builder::end_txn_marker;
use record::control_records::EndTxnMarker;
use storage::batch_validation::Origin;
use storage::producer_state::TransactionVersion;

#[derive(Clone, Copy, Debug)]
pub struct Marker {
    pub producer: Producer,
    pub commits: bool,
    pub coordinator_epoch: i32,
    /// The level of `transaction.version` under which the transaction ran.
    pub version: i16,
}

impl Marker {
    pub fn batch(&self, now: Timestamp) -> Vec<u8> {
        let Marker { producer, commits: committed, coordinator_epoch, .. } = *self;
        end_txn_marker(now, producer.id, producer.epoch, EndTxnMarker { committed, coordinator_epoch })
    }

    pub fn origin(&self) -> Origin {
        Origin::Marker(match self.version {
            2.. => TransactionVersion::V2,
            _ => TransactionVersion::Legacy,
        })
    }
}
