//! Tests the effect of the configs of log compaction and of the log cleaner.
use record::{Batches, Decompressor};

use super::*;

/// The configs of a compacted topic in which each record that [`write_keys`] writes gets its own segment.
const COMPACTED: &[&str] = &["cleanup.policy=compact", "segment.ms=1"];
const ALWAYS_COMPACTED: &[&str] = &["cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0"];
/// Two records of one key. The second is larger, so the dirty ratio suffices even if the first was compacted alone.
const SUPERSEDED: &[(&str, Option<usize>)] = &[("a", Some(30_000)), ("a", Some(60_000)), ("b", Some(1))];
const TOMBSTONE: Option<usize> = None;

/// Writes a record for each key, with a value of this size. The records are about a minute old, and two seconds apart.
async fn write_keys(cluster: &Cluster, records: &[(&str, Option<usize>)]) {
    for (index, (key, size_bytes)) in (0..).zip(records) {
        let mut batch = BatchBuilder::new(Compression::None);
        let timestamp = Timestamp(cluster.true_time_ms() - 60_000 + 2000 * index);
        batch.append(timestamp, Some(key.as_bytes()), size_bytes.map(|size| vec![0; size]).as_deref());
        assert_eq!(produce(cluster, batch).await, ErrorCode::None);
    }
    sleep(cluster, 8).await;
}

async fn records_of(cluster: &Cluster, key: &str) -> usize {
    let (mut count, mut offset, mut decompressor) = (0, 0, Decompressor::default());
    loop {
        let bytes = fetch(cluster, offset).await.expect("the log begins at 0");
        if bytes.is_empty() {
            return count;
        }
        for batch in Batches::new(&bytes).flatten() {
            let body = decompressor.body(&batch, 1 << 20).expect("a body");
            let records = record::Records::new(&batch, body).expect("records").flatten();
            count += records.filter(|record| record.key == Some(key.as_bytes())).count();
            offset = batch.next_offset().0;
        }
    }
}

async fn compacts(cluster: Cluster) -> bool {
    write_keys(&cluster, SUPERSEDED).await;
    records_of(&cluster, "a").await == 1
}

async fn does_not_compact(cluster: Cluster) -> bool {
    !compacts(cluster).await
}

#[test]
fn the_cleanup_policy_turns_compaction_on() {
    let keys = Keys {
        topic: &["cleanup.policy=compact"],
        broker: &["log.cleanup.policy=compact"],
        topic_base: &["segment.ms=1"],
        ..Keys::default()
    };
    keys.cause(compacts);
}

#[test]
fn young_records_are_not_compacted() {
    let keys = Keys {
        topic: &["min.compaction.lag.ms=3600000"],
        broker: &["log.cleaner.min.compaction.lag.ms=3600000"],
        topic_base: COMPACTED,
        ..Keys::default()
    };
    keys.cause(does_not_compact);
}

#[test]
fn a_log_that_is_not_dirty_enough_is_not_compacted() {
    let keys = Keys {
        topic: &["min.cleanable.dirty.ratio=1"],
        broker: &["log.cleaner.min.cleanable.ratio=1"],
        topic_base: COMPACTED,
        ..Keys::default()
    };
    keys.cause(does_not_compact);
}

#[test]
fn overdue_records_are_compacted_whatever_the_dirty_ratio() {
    let keys = Keys {
        topic: &["max.compaction.lag.ms=1000"],
        broker: &["log.cleaner.max.compaction.lag.ms=1000"],
        topic_base: &["cleanup.policy=compact", "min.cleanable.dirty.ratio=1"],
        ..Keys::default()
    };
    keys.cause(compacts);
}

#[test]
fn a_tombstone_is_deleted_after_its_time() {
    let keys = Keys {
        topic: &["delete.retention.ms=1000"],
        broker: &["log.cleaner.delete.retention.ms=1000"],
        topic_base: ALWAYS_COMPACTED,
        ..Keys::default()
    };
    keys.cause(|cluster| async move {
        write_keys(&cluster, &[("a", Some(1)), ("a", TOMBSTONE), ("b", Some(1))]).await;
        assert_eq!(records_of(&cluster, "a").await, 1, "the first compaction keeps the tombstone");
        write_keys(&cluster, &[("b", Some(1000)), ("b", Some(1000))]).await;
        records_of(&cluster, "a").await == 0
    });
}

#[test]
fn the_cleaner_can_be_turned_off() {
    Keys { broker: &["log.cleaner.enable=false"], topic_base: COMPACTED, ..Keys::default() }.cause(does_not_compact);
}

#[test]
fn a_shorter_backoff_ends_the_cleaner_s_wait() {
    let keys = Keys {
        broker: &["log.cleaner.backoff.ms=500"],
        broker_base: &["log.cleaner.backoff.ms=3600000"],
        topic_base: COMPACTED,
        ..Keys::default()
    };
    keys.cause(compacts);
}

#[test]
fn the_cleaner_is_throttled() {
    Keys { broker: &["log.cleaner.io.max.bytes.per.second=2000"], topic_base: COMPACTED, ..Keys::default() }
        .cause(does_not_compact);
}

#[test]
fn a_negative_rate_lifts_the_throttle_of_a_compaction_that_is_under_way() {
    with_cluster(|cluster| async move {
        let keys = Keys { topic_base: COMPACTED, ..Keys::default() };
        let cluster = keys.prepare(cluster, Setting::AtStart("log.cleaner.io.max.bytes.per.second=100")).await;
        write_keys(&cluster, SUPERSEDED).await;
        assert_eq!(records_of(&cluster, "a").await, 2);
        alter(&cluster, &Resource::BrokerDefault, "log.cleaner.io.max.bytes.per.second", Some("-1")).await;
        assert_eq!(records_of(&cluster, "a").await, 1);
    });
}

#[test]
fn keys_that_do_not_fit_into_the_buffer_need_a_second_compaction() {
    let keys =
        Keys { broker: &["log.cleaner.dedupe.buffer.size=1100000"], topic_base: ALWAYS_COMPACTED, ..Keys::default() };
    keys.cause(|cluster| async move {
        let timestamp = Timestamp(cluster.true_time_ms() - HOUR_MS);
        for first in (0..1500).step_by(100) {
            let mut batch = BatchBuilder::new(Compression::Lz4);
            (first..first + 100)
                .for_each(|key| batch.append(timestamp, Some(format!("{key:1000}").as_bytes()), Some(b"")));
            assert_eq!(produce(&cluster, batch).await, ErrorCode::None);
        }
        write_keys(&cluster, &[("last", Some(1))]).await;
        let compactions: u64 = cluster.running[&1].directories().opened().map(|it| it.counters().compactions).sum();
        assert_ne!(compactions, 0);
        compactions > 1
    });
}
