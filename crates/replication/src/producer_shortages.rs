//! A follower cannot refuse the producers that its leaders take. When its memory for them is short, it says so in a
//! tagged field of each Fetch, and the leaders refuse in its place. Kafka and older releases skip the field.
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use env::Instant;
use env::sync::Mutex;
use protocol::private_fields::PRODUCER_SHORTAGE;
use protocol::{TaggedField, UnknownTags};
use record::BrokerId;
use storage::{LogDir, LogDirs, StateRefusal};

use crate::Replicas;

/// The first version of Fetch with tagged fields.
const VERSION_MIN: i16 = 12;
/// A shortage ends when its follower has not repeated it for this long.
const LIFETIME: Duration = Duration::from_secs(10);
/// Passing a shortage on visits all partitions, so it is done only this often for each follower.
const RENEWAL: Duration = Duration::from_secs(2);

/// When each follower's shortage was last passed on to the logs.
#[derive(Default)]
pub(crate) struct ProducerShortages(Mutex<BTreeMap<BrokerId, Instant>>);

pub(crate) fn tagged_field(directories: &LogDirs, version: i16) -> Option<TaggedField> {
    let shortage = directories.online().find_map(LogDir::producer_shortage).filter(|_| version >= VERSION_MIN)?;
    let value = Bytes::from_static(if shortage == StateRefusal::AbortedTransactions { &[1] } else { &[0] });
    Some(TaggedField { tag: PRODUCER_SHORTAGE, value })
}

impl Replicas {
    /// Applies the shortage in a follower's Fetch, if it has one, to the partitions in whose ISR the follower is.
    pub fn learn_producer_shortage(&self, follower: BrokerId, tags: UnknownTags<'_>, now: Instant) {
        let fields = tags.to_fields(&[]);
        let Some(field) = fields.iter().find(|field| field.tag == PRODUCER_SHORTAGE) else { return };
        let image = self.image();
        if image.brokers.find(follower).is_none() || !self.producer_shortages.renew(follower, now) {
            return;
        }

        let shortage = if *field.value == [1] { StateRefusal::AbortedTransactions } else { StateRefusal::Producers };
        for partition in self.all() {
            let assignment = image.topics.partition((partition.topic_id(), partition.name().partition));
            if assignment.is_some_and(|assignment| assignment.isr.contains(&follower)) {
                partition.log().note_follower_shortage(shortage, now + LIFETIME);
            }
        }
    }

    /// A follower for which this broker refuses new producers.
    pub fn follower_with_producer_shortage(&self, now: Instant) -> Option<BrokerId> {
        self.producer_shortages.0.lock().iter().find(|(_, at)| now < **at + LIFETIME).map(|(follower, _)| *follower)
    }
}

impl ProducerShortages {
    /// Returns whether the follower's shortage must be passed on now.
    fn renew(&self, follower: BrokerId, now: Instant) -> bool {
        let mut renewed = self.0.lock();
        let is_due = renewed.get(&follower).is_none_or(|at| *at + RENEWAL <= now);
        if is_due {
            renewed.insert(follower, now);
        }
        is_due
    }
}
