//! Tests the configs that decide which batches are accepted, how they are stored, and when they are acknowledged.
use env::sim::disk::{Call, Fault};
use record::{BatchView, TimestampType};

use super::*;

async fn refuses(cluster: Cluster, compression: Compression, age_ms: i64, error: ErrorCode) -> bool {
    let found = produce(&cluster, batch(compression, cluster.true_time_ms() - age_ms, 1000)).await;
    assert!(found == error || found == ErrorCode::None, "{found:?}");
    found == error
}

/// Builds a batch of text records that compress better at a higher compression level.
fn text(compression: Compression, cluster: &Cluster) -> BatchBuilder {
    let mut batch = BatchBuilder::new(compression);
    for number in 0..500_u64 {
        let value = format!("flight {} from gate {} is {} minutes late", number * number, number % 17, number % 43);
        batch.append(Timestamp(cluster.true_time_ms()), None, Some(value.as_bytes()));
    }
    batch
}

/// Writes an uncompressed batch, and returns it as it is stored.
async fn stored(cluster: &Cluster) -> Vec<u8> {
    assert_eq!(produce(cluster, text(Compression::None, cluster)).await, ErrorCode::None);
    fetch(cluster, 0).await.expect("the batch")
}

async fn is_larger_than_at_the_default_level(cluster: Cluster, compression: Compression) -> bool {
    let stored = stored(&cluster).await;
    assert_eq!(BatchView::parse(&stored).expect("a batch").compression(), Ok(compression));
    stored.len() > text(compression, &cluster).build().len()
}

#[test]
fn a_large_batch_is_refused() {
    Keys { topic: &["max.message.bytes=500"], broker: &["message.max.bytes=500"], ..Keys::default() }
        .cause(|cluster| refuses(cluster, Compression::None, 0, ErrorCode::MessageTooLarge));
}

#[test]
fn a_record_that_is_large_when_decompressed_is_refused() {
    let key = &["max.decompressed.message.bytes=500"];
    Keys { topic: key, broker: key, ..Keys::default() }
        .cause(|cluster| refuses(cluster, Compression::Gzip, 0, ErrorCode::InvalidRecord));
}

#[test]
fn a_timestamp_too_far_in_the_past_is_refused() {
    let broker = &["log.message.timestamp.before.max.ms=1000"];
    Keys { topic: &["message.timestamp.before.max.ms=1000"], broker, ..Keys::default() }
        .cause(|cluster| refuses(cluster, Compression::None, 60_000, ErrorCode::InvalidTimestamp));
}

#[test]
fn a_timestamp_too_far_in_the_future_is_refused() {
    let broker = &["log.message.timestamp.after.max.ms=1000"];
    Keys { topic: &["message.timestamp.after.max.ms=1000"], broker, ..Keys::default() }
        .cause(|cluster| refuses(cluster, Compression::None, -60_000, ErrorCode::InvalidTimestamp));
}

#[test]
fn the_broker_stamps_a_batch_with_its_own_time() {
    let broker = &["log.message.timestamp.type=LogAppendTime"];
    Keys { topic: &["message.timestamp.type=LogAppendTime"], broker, ..Keys::default() }.cause(|cluster| async move {
        BatchView::parse(&stored(&cluster).await).expect("a batch").timestamp_type() == TimestampType::LogAppendTime
    });
}

#[test]
fn a_batch_is_stored_in_the_codec_of_its_topic() {
    let key = &["compression.type=lz4"];
    Keys { topic: key, broker: key, ..Keys::default() }.cause(|cluster| async move {
        BatchView::parse(&stored(&cluster).await).expect("a batch").compression() == Ok(Compression::Lz4)
    });
}

#[test]
fn a_lower_gzip_level_compresses_less() {
    let key = &["compression.gzip.level=1"];
    Keys { topic: key, broker: key, topic_base: &["compression.type=gzip"], ..Keys::default() }
        .cause(|cluster| is_larger_than_at_the_default_level(cluster, Compression::Gzip));
}

#[test]
fn a_lower_zstd_level_compresses_less() {
    let key = &["compression.zstd.level=-100"];
    Keys { topic: key, broker: key, topic_base: &["compression.type=zstd"], ..Keys::default() }
        .cause(|cluster| is_larger_than_at_the_default_level(cluster, Compression::Zstd));
}

#[test]
fn a_relaxed_topic_acknowledges_before_the_sync() {
    let keys = Keys { topic: &["durability=relaxed"], broker: &["log.durability=relaxed"], ..Keys::default() };
    keys.cause(|cluster| async move {
        sim_cluster::expect_errors(&["the log directory goes offline"]);
        sim_cluster::expect_exits(&["every log directory has failed"]);
        write(&cluster, &[0], 10).await;
        sleep(&cluster, 1).await;
        cluster.machines[&1].disk().inject(Fault::input_output(Call::SyncData).on_path("/data/lane/"));
        produce(&cluster, batch(Compression::None, cluster.true_time_ms(), 10)).await == ErrorCode::None
    });
}
