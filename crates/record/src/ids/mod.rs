//! Newtypes for offsets, epochs, ids and timestamps, so that one cannot be passed in place of another.

mod topic_id;

use std::fmt;
use std::ops::{Add, AddAssign, Sub};
use std::sync::Arc;

pub use topic_id::{InvalidTopicId, TopicId};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
        pub struct $name(pub $inner);

        impl $name {
            /// The value -1, which Kafka uses for "none" in requests and batches.
            pub const NONE: $name = $name(-1);

            pub const fn value(self) -> $inner {
                self.0
            }

            pub const fn is_none(self) -> bool {
                self.0 < 0
            }
        }

        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                $name(value)
            }
        }

        impl From<$name> for $inner {
            fn from(value: $name) -> Self {
                value.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// The position of a record in its partition.
    Offset(i64)
);
number!(
    /// A partition's leader epoch, which increases with each leader change.
    LeaderEpoch(i32)
);
number!(
    /// The id of an idempotent or transactional producer, unique in the cluster.
    ProducerId(i64)
);
number!(
    /// The epoch of a producer id, which fences older instances of the producer.
    ProducerEpoch(i16)
);
number!(
    /// The sequence number of a record, counted per producer epoch and partition.
    Sequence(i32)
);
number!(
    /// Milliseconds since 1970-01-01 UTC.
    Timestamp(i64)
);
number!(
    /// The id of a broker or controller node.
    BrokerId(i32)
);

/// A log end offset (exclusive) and the leader epoch of the last batch, like Kafka's `OffsetAndEpoch`. A greater value
/// means a more up-to-date log.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct OffsetAndEpoch {
    pub epoch: LeaderEpoch,
    pub offset: Offset,
}

impl Default for OffsetAndEpoch {
    /// The end of an empty log.
    fn default() -> Self {
        Self { epoch: LeaderEpoch(0), offset: Offset::ZERO }
    }
}

impl Offset {
    pub const ZERO: Offset = Offset(0);

    /// The next offset. The addition saturates, so that an offset from a damaged file cannot cause a panic.
    pub const fn next(self) -> Offset {
        Offset(self.0.saturating_add(1))
    }
}

impl Add<i64> for Offset {
    type Output = Offset;

    fn add(self, records: i64) -> Offset {
        Offset(self.0.saturating_add(records))
    }
}

impl AddAssign<i64> for Offset {
    fn add_assign(&mut self, records: i64) {
        *self = *self + records;
    }
}

/// The number of offsets between two offsets.
impl Sub<Offset> for Offset {
    type Output = i64;

    fn sub(self, other: Offset) -> i64 {
        self.0.saturating_sub(other.0)
    }
}

impl Sub<i64> for Offset {
    type Output = Offset;

    fn sub(self, records: i64) -> Offset {
        Offset(self.0.saturating_sub(records))
    }
}

impl Sequence {
    /// Advances by `records`, wrapping from `i32::MAX` to 0 (`DefaultRecordBatch.incrementSequence`). If either number
    /// is negative, the sequence is returned unchanged; such a batch never passes validation.
    pub const fn advance(self, records: i32) -> Sequence {
        if self.0 < 0 || records < 0 {
            return self;
        }
        // Sequence numbers wrap modulo 2^31.
        Sequence(((self.0 as i64 + records as i64) & i32::MAX as i64) as i32)
    }

    /// Goes back by `records`: the inverse of `advance` (Kafka's `decrementSequence`).
    pub const fn retreat(self, records: i32) -> Sequence {
        if self.0 < 0 || records < 0 {
            return self;
        }
        Sequence(((self.0 as i64 - records as i64) & i32::MAX as i64) as i32)
    }

    /// Whether `next` may follow directly on `self` (Kafka's `ProducerAppendInfo.inSequence`).
    pub const fn precedes(self, next: Sequence) -> bool {
        next.0 as i64 == self.0 as i64 + 1 || (next.0 == 0 && self.0 == i32::MAX)
    }
}

impl Timestamp {
    /// Milliseconds from `earlier` to `self`. The subtraction saturates, since clients may send any timestamp.
    pub const fn since(self, earlier: Timestamp) -> i64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// Whether the producer or the broker set a batch's timestamps.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum TimestampType {
    #[default]
    CreateTime,
    LogAppendTime,
}

/// A topic name and partition number. Clones share the name.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct TopicPartition {
    pub topic: Arc<str>,
    pub partition: i32,
}

impl TopicPartition {
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> TopicPartition {
        TopicPartition { topic: topic.into(), partition }
    }
}

/// Formats as `topic-3`, like Kafka's directory names and error messages.
impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sequence_wraps_from_the_greatest_to_zero() {
        assert_eq!(Sequence(i32::MAX).advance(1), Sequence(0));
        assert_eq!(Sequence(i32::MAX - 2).advance(5), Sequence(2));
        assert_eq!(Sequence(2).retreat(5), Sequence(i32::MAX - 2));
        assert!(Sequence(i32::MAX).precedes(Sequence(0)));
        assert!(Sequence(-1).precedes(Sequence(0)));
        assert!(!Sequence(i32::MAX).precedes(Sequence(i32::MIN)));
    }

    #[test]
    fn advancing_by_the_whole_range_agrees_with_kafka_s_increment_sequence() {
        for (sequence, increment) in [(0, i32::MAX), (i32::MAX, i32::MAX), (5, 0), (1 << 30, 1 << 30)] {
            let kafka = if sequence > i32::MAX - increment {
                increment - (i32::MAX - sequence) - 1
            } else {
                sequence + increment
            };
            assert_eq!(Sequence(sequence).advance(increment), Sequence(kafka), "{sequence} + {increment}");
            assert_eq!(Sequence(kafka).retreat(increment), Sequence(sequence));
        }
    }

    #[test]
    fn a_partition_is_written_as_kafka_writes_it() {
        assert_eq!(TopicPartition::new("flights-js", 7).to_string(), "flights-js-7");
    }

    #[test]
    fn offsets_at_the_edge_saturate_instead_of_panicking() {
        assert_eq!(Offset(i64::MAX).next(), Offset(i64::MAX));
        assert_eq!(Offset(i64::MIN) - Offset(i64::MAX), i64::MIN);
    }
}
