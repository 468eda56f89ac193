//! Counts the bytes that the engine writes for each appended byte, on simulated disks of different bandwidths.
use std::time::Duration;

use env::sim::{World, simulate};
use record::TopicPartition;
use storage::{LogConfig, LogDir, Settings};

use crate::harness::{Harness, ROOT, append, batch, identity, topic_id};

/// Appends a batch to each log whenever all earlier ones are durable, until 96 MiB are written. Each byte is written to
/// its segment once, so the result is 1 plus the journal's share. The first half, which creates the files, is not counted.
async fn bytes_for_each_byte(world: &World, mib_per_second: u64, logs: i32, batch_bytes: usize) -> f64 {
    let host = world.host(&format!("disk-{mib_per_second}-{logs}-{batch_bytes}"));
    let dir = LogDir::open(&host.env(), ROOT.as_ref(), &identity(), Settings::default()).unwrap();
    host.limit_disk(mib_per_second << 20);
    let create = |index| dir.create_log(TopicPartition::new("t", index), topic_id("t"), LogConfig::default(), None);
    let logs: Vec<_> = (0..logs).map(|index| create(index).unwrap()).collect();
    let bytes = batch(0, 1, batch_bytes);
    let mut warm = dir.counters();
    while dir.counters().appended_bytes < 96 << 20 {
        while logs.iter().any(|log| log.ends().durable_end < log.ends().log_end) {
            world.sleep(Duration::from_micros(200)).await;
        }
        if dir.counters().appended_bytes < 48 << 20 {
            warm = dir.counters();
        }
        assert!(logs.iter().all(|log| append(log, &bytes).is_ok()));
    }
    let counters = dir.counters();
    // The power fails during the commits of the last batches.
    world.sleep(Duration::from_millis(150)).await;
    let durable: Vec<_> = logs.iter().map(|log| log.ends().durable_end).collect();
    host.power_loss();
    let recovered = LogDir::open(&host.boot(), ROOT.as_ref(), &identity(), Settings::default()).unwrap();
    for (index, end) in (0..).zip(durable) {
        assert!(recovered.log(topic_id("t"), index).unwrap().ends().log_end >= end, "log {index}");
    }
    1.0 + (counters.journal_bytes - warm.journal_bytes) as f64 / (counters.appended_bytes - warm.appended_bytes) as f64
}

#[test]
fn bytes_are_written_about_once_if_bandwidth_is_scarce() {
    simulate(env::sim::Settings::seed(1), |world| async move {
        for (logs, batch_bytes) in [(100, 15 << 10), (50, 100 << 10), (1, 64 << 10)] {
            let ratio = bytes_for_each_byte(&world, 25, logs, batch_bytes).await;
            assert!(ratio < 1.3, "{ratio} with {logs} logs and batches of {batch_bytes} bytes");
        }
    });
}

#[test]
fn a_fast_disk_journals_small_appends_to_save_their_syncs() {
    simulate(env::sim::Settings::seed(1), |world| async move {
        let ratio = bytes_for_each_byte(&world, 2000, 100, 15 << 10).await;
        assert!(ratio > 1.9, "{ratio}");
    });
}

/// With 64 segments in each group commit, one would take nearly a second here.
#[test]
fn slow_syncs_limit_the_segments_of_a_group_commit() {
    simulate(env::sim::Settings::seed(1), |world| async move {
        let host = world.host("slow-syncs");
        let dir = LogDir::open(&host.env(), ROOT.as_ref(), &identity(), Settings::default()).unwrap();
        let create = |index| dir.create_log(TopicPartition::new("t", index), topic_id("t"), LogConfig::default(), None);
        let logs: Vec<_> = (0..64).map(|index| create(index).unwrap()).collect();
        let bytes = batch(0, 1, 256 << 10);
        let mut commits_of_round = 0;
        for round in 0..9 {
            if round == 6 {
                assert_eq!(commits_of_round, 1, "with fast syncs one group commit takes all");
                host.slow_down_disk(Duration::from_millis(120));
            }
            let commits = dir.counters().commits;
            assert!(logs.iter().all(|log| append(log, &bytes).is_ok()));
            while logs.iter().any(|log| log.ends().durable_end < log.ends().log_end) {
                world.sleep(Duration::from_micros(200)).await;
            }
            commits_of_round = dir.counters().commits - commits;
            world.sleep(Duration::from_secs(5)).await;
        }
        assert!(commits_of_round >= 2, "{commits_of_round}");
    });
}

/// Each time at which tails are written is a wake-up of the flusher.
#[test]
fn the_small_tails_of_many_logs_are_written_together_and_never_late() {
    let test = Harness::new(Settings::default());
    let logs: Vec<_> = (0..50).map(|index| test.create(&format!("t{index}"))).collect();
    let written = || test.dir.counters().segment_writes;

    let mut wake_ups = 0;
    for tick in 0..100_usize {
        if let Some(log) = logs.get(tick) {
            append(log, &batch(0, 1, 100)).unwrap();
        }
        let before = written();
        test.run_for(Duration::from_millis(20));
        wake_ups += usize::from(written() > before);
        assert!(written() as usize >= (tick + 2).saturating_sub(50).min(50), "a tail is late at tick {tick}");
    }
    assert_eq!((written(), wake_ups), (50, 4));
}

/// With one sync after the other, only 12 of these logs would have their files in the third round.
#[test]
fn the_logs_of_a_new_topic_soon_bypass_the_journal_although_syncs_are_slow() {
    simulate(env::sim::Settings::seed(1), |world| async move {
        let host = world.host("new-topic");
        let settings = Settings { direct_bytes: 16 << 10, ..Settings::default() };
        let dir = LogDir::open(&host.env(), ROOT.as_ref(), &identity(), settings).unwrap();
        world.sleep(Duration::from_secs(5)).await;
        host.slow_down_disk(Duration::from_millis(25));

        let create = |index| dir.create_log(TopicPartition::new("t", index), topic_id("t"), LogConfig::default(), None);
        let logs: Vec<_> = (0..40).map(|index| create(index).unwrap()).collect();
        let bytes = batch(0, 1, 20 << 10);
        let mut direct_writes_of_round = Vec::new();
        while direct_writes_of_round.last().is_none_or(|&writes| writes < 16) {
            assert!(direct_writes_of_round.len() < 3, "{direct_writes_of_round:?}");
            let before = dir.counters().direct_writes;
            assert!(logs.iter().all(|log| append(log, &bytes).is_ok()));
            world.sleep(Duration::from_millis(300)).await;
            direct_writes_of_round.push(dir.counters().direct_writes - before);
        }

        let durable: Vec<_> = logs.iter().map(|log| log.ends().durable_end).collect();
        host.power_loss();
        let recovered = LogDir::open(&host.boot(), ROOT.as_ref(), &identity(), Settings::default()).unwrap();
        assert_eq!(recovered.faulty_ranges(), 0);
        for (index, end) in (0..).zip(durable) {
            assert!(recovered.log(topic_id("t"), index).unwrap().ends().log_end >= end, "log {index}");
        }
    });
}
