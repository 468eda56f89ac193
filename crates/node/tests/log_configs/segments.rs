//! Tests the configs that decide when a log rolls a new segment.
use super::*;

async fn rolls(cluster: Cluster, ages_ms: &'static [i64], size_bytes: usize) -> bool {
    write(&cluster, ages_ms, size_bytes).await;
    segment_files(&cluster, "/data/letters-0.").await.len() > 1
}

#[test]
fn a_full_segment_rolls() {
    Keys { topic: &["segment.bytes=1048576"], broker: &["log.segment.bytes=1048576"], ..Keys::default() }
        .cause(|cluster| rolls(cluster, &[0; 3], 400_000));
    Keys { topic: &["internal.segment.bytes=200"], ..Keys::default() }.cause(|cluster| rolls(cluster, &[0; 2], 100));
}

#[test]
fn an_old_segment_rolls() {
    Keys { topic: &["segment.ms=60000"], broker: &["log.roll.ms=60000", "log.roll.hours=1"], ..Keys::default() }
        .cause(|cluster| rolls(cluster, &[2 * HOUR_MS, 0], 100));
}

#[test]
fn jitter_rolls_a_segment_before_its_time() {
    let keys = Keys {
        topic: &["segment.jitter.ms=60000"],
        broker: &["log.roll.jitter.ms=60000", "log.roll.jitter.hours=1"],
        topic_base: &["segment.ms=3600000"],
        ..Keys::default()
    };
    keys.cause(|cluster| rolls(cluster, &[HOUR_MS, 0], 100));
}

#[test]
fn a_segment_with_a_full_index_rolls() {
    Keys { topic: &["segment.index.bytes=48"], broker: &["log.index.size.max.bytes=48"], ..Keys::default() }
        .cause(|cluster| rolls(cluster, &[0; 10], 5000));
}

#[test]
fn a_denser_index_is_full_sooner() {
    let keys = Keys {
        topic: &["index.interval.bytes=100"],
        broker: &["log.index.interval.bytes=100"],
        topic_base: &["segment.index.bytes=48"],
        ..Keys::default()
    };
    keys.cause(|cluster| rolls(cluster, &[0; 10], 200));
}
