//! Remembers what the last loaded metadata snapshot says of this broker, which can show that the metadata has gone back. No
//! published image need have that registration, since the one of this process may replace it first.
use bytes::Bytes;
use env::sync::Mutex;
use protocol::MetadataRecord;
use protocol::register_broker_record::RegisterBrokerRecord;
use record::Offset;

pub(crate) struct SnapshotRegistration {
    node_id: i32,
    last: Mutex<Option<(Offset, RegisterBrokerRecord)>>,
}

impl SnapshotRegistration {
    pub fn new(node_id: i32) -> Self {
        Self { node_id, last: Mutex::default() }
    }

    pub fn note_snapshot(&self, end: Offset, batches: &[Vec<Bytes>]) {
        for value in batches.iter().flatten() {
            match MetadataRecord::decode(value) {
                Ok(MetadataRecord::RegisterBroker(record)) if record.broker_id == self.node_id => {
                    *self.last.lock() = Some((end, RegisterBrokerRecord::clone(&record)));
                }
                // The brokers precede the topics, which are most of a snapshot.
                Ok(MetadataRecord::Topic(_)) => return,
                _ => {}
            }
        }
    }

    /// Returns the snapshot's end offset and the registration.
    pub fn last(&self) -> Option<(Offset, RegisterBrokerRecord)> {
        self.last.lock().clone()
    }
}
