//! Tests that a copy which passes a faulty range has its source's epochs and transactions, and never a silent gap.
use std::time::Duration;

use env::sim::SeededRng;
use record::Offset;
use storage::{Log, LogConfig, Slice};

use crate::consumer::{CLIENT, MARKER, append, end, transactional};
use crate::harness::{Harness, NOW, settings};

pub const BATCHES: i64 = 24;

/// Writes interleaved transactions, with one record in each batch.
pub fn fill(log: &Log, rng: &mut SeededRng) {
    let mut producers = [(0, 0); 3];
    for _ in 0..BATCHES {
        let id = rng.index(producers.len());
        let (epoch, sequence) = producers[id];
        if sequence > 0 && rng.index(2) == 0 {
            append(log, end(id as i64, epoch + 1, rng.index(2) == 0), MARKER).unwrap();
            producers[id] = (epoch + 1, 0);
        } else {
            append(log, transactional(id as i64, epoch, sequence, None, Some(b"value")), CLIENT).unwrap();
            producers[id] = (epoch, sequence + 1);
        }
    }
}

fn copy_next(source: &Log, copy: &Log) {
    let from = copy.ends().log_end;
    let read = source.read_blocking(from, 1, Offset(BATCHES), true).and_then(|read| match &read.slices[0] {
        Slice::File(slice) => slice.read_checked(),
        Slice::Memory(bytes) => Ok(bytes.clone()),
    });
    copy.append_as_follower(&read.unwrap_or_else(|_| source.placeholder_at(from).unwrap()), NOW).unwrap();
}

fn transactions(log: &Log) -> (Option<Offset>, Vec<(Offset, Offset)>) {
    log.learn_high_watermark(Offset(BATCHES));
    let aborted = log.aborted_transactions(Offset::ZERO..Offset(BATCHES)).unwrap();
    (log.first_unstable_offset(), aborted.iter().map(|it| (it.first_offset, it.last_offset)).collect())
}

#[test]
fn a_copy_past_faulty_ranges_has_the_state_of_its_source_after_a_power_loss() {
    for seed in 0..40 {
        let mut rng = SeededRng::new(seed);
        let leader = Harness::new(settings());
        let source = leader.create_with("t", LogConfig { segment_bytes: 100, ..LogConfig::default() });
        fill(&source, &mut rng);
        leader.run_for(Duration::from_secs(2));
        let expected = transactions(&source);
        for offset in (0..BATCHES).filter(|offset| *offset == seed as i64 % BATCHES || rng.index(3) == 0) {
            let path = source.directory().join(format!("{offset:020}.log"));
            leader.disk.rot(&path, 68, 1);
            leader.disk.evict(&path);
        }

        let mut follower = Harness::new(settings());
        follower.create("t");
        follower.run();
        while follower.log("t").ends().log_end < Offset(BATCHES) {
            copy_next(&source, &follower.log("t"));
            match rng.index(6) {
                0 => follower.run_for(Duration::from_secs(2)),
                1 | 2 => follower.run(),
                3 => follower = Harness::on(follower.disk.power_loss(&mut rng), settings()).unwrap(),
                _ => {}
            }
        }

        let copy = follower.log("t");
        assert!(!source.faulty_ranges().is_empty());
        assert_eq!((copy.faulty_ranges(), copy.epochs()), (source.faulty_ranges(), source.epochs()), "seed {seed}");
        assert_eq!(transactions(&copy), expected, "seed {seed}");
    }
}
