//! Transcripts of the steering. Each line is one or more equal ticks, and the state and the limit after each of them.
use env::counters::Histogram;

use super::*;

const MIB: f64 = (1 << 20) as f64;

/// Plays the lines of a transcript, and compares what follows each `=>`.
///
/// A line has `delay=MS` (else there are no producers), and may have `ticks=N`, `samples=N` for each tick, `pause`,
/// `urgent`, `written=MIB/S`, and `copied=MIB/S` if the limit is not used up.
fn check_from(mut steering: Steering, transcript: &str) {
    let mut actual = String::new();
    for line in transcript.lines().filter(|line| !line.trim().is_empty()) {
        let command = line.split_once(" =>").map_or(line, |(command, _)| command);
        let number = |name: &str| {
            command.split_whitespace().find_map(|word| word.strip_prefix(name)?.strip_prefix('=')?.parse::<f64>().ok())
        };
        let delays = Histogram::new();
        if let Some(ms) = number("delay") {
            (0..number("samples").unwrap_or(100.0) as u32)
                .for_each(|_| delays.record(Duration::from_secs_f64(ms / 1e3)));
        }
        let mut limits = String::new();
        for _ in 0..number("ticks").unwrap_or(1.0) as u32 {
            let bytes = |mib: f64| (mib * MIB * TICK.as_secs_f64()) as u64;
            let copied = number("copied").unwrap_or(steering.limit().map_or(500.0, |limit| limit as f64 / MIB));
            let (copied_bytes, written_bytes) = (bytes(copied), bytes(number("written").unwrap_or(0.0)));
            let is_urgent = command.contains("urgent");
            let tick = Tick { elapsed: TICK, delays: delays.read(), copied_bytes, written_bytes, is_urgent };
            steering.tick(&tick, command.contains("pause"));
            limits += &steering.limit().map_or(" -".to_owned(), |limit| format!(" {:.0}", limit as f64 / MIB));
        }
        actual += &format!("\n{command} => {}{limits}", steering.status().state);
    }
    assert!(actual == transcript, "the transcript is:{actual}");
}

/// Plays a transcript without the probe.
fn check(transcript: &str) {
    check_from(Steering { probe_left: Duration::ZERO, ..Steering::new() }, transcript);
}

#[test]
fn noise_does_not_keep_the_probe_from_finding_the_floor_which_is_higher_for_a_partition_that_lacks_a_replica() {
    check_from(
        Steering::new(),
        "
        delay=2 => steering 8
        delay=50 ticks=6 => steering 16 32 64 128 256 512
        delay=50 copied=320 => steering 160
        delay=50 ticks=2 => floor 128 128
        delay=50 urgent => floor 256",
    );
}

#[test]
fn the_probe_waits_for_the_other_broker_but_not_for_ever() {
    check_from(
        Steering::new(),
        "
        delay=2 => steering 8
        delay=50 ticks=3 copied=1 => steering 8 8 8
        delay=50 copied=8 => steering 16
        delay=50 copied=10.5 => steering 16
        delay=50 copied=16 => steering 32
        delay=50 ticks=14 copied=1 => steering 32 32 32 32 32 32 32 32 32 32 32 32 32 32
        delay=50 copied=1 => steering 8",
    );
}

#[test]
fn the_rate_doubles_at_first_then_grows_slowly_and_halves_when_producers_wait() {
    check(
        "
        delay=2 => steering 8
        delay=2 ticks=4 => steering 16 32 64 128
        delay=7 ticks=2 => steering 128 128
        delay=2 ticks=3 => steering 134 141 148
        delay=12 ticks=2 => floor 74 59
        delay=2 ticks=2 => steering 62 65",
    );
}

#[test]
fn a_rate_that_is_not_used_does_not_grow() {
    check(
        "
        delay=2 ticks=3 => steering 8 16 32
        delay=2 ticks=3 copied=20 => steering 64 64 64
        delay=12 copied=20 => steering 16",
    );
}

#[test]
fn there_is_no_limit_without_producers_and_the_baseline_is_measured_when_they_come() {
    check(
        "
        ticks=2 copied=8 => unlimited - -
        delay=40 ticks=2 copied=8 => measuring 1 1
        delay=2 ticks=2 => steering 8 16
        delay=12 => steering 8
        ticks=8 => unlimited 8 8 8 8 8 8 8 -",
    );
}

#[test]
fn the_baseline_is_renewed_in_a_pause_without_its_first_and_last_moments() {
    check(
        "
        delay=2 ticks=4 => steering 8 16 32 64
        delay=90 pause ticks=2 => measuring 1 1
        delay=10 pause ticks=2 => measuring 1 1
        delay=90 => steering 64
        delay=10 => steering 128
        delay=25 => steering 64",
    );
}

#[test]
fn few_samples_are_gathered_for_a_second() {
    check(
        "
        delay=2 samples=2 ticks=4 => steering 1 1 1 8
        delay=2 samples=2 ticks=8 => steering 8 8 8 16 16 16 16 32",
    );
}

#[test]
fn the_floor_is_a_share_of_what_the_disks_have_done_except_while_the_baseline_is_measured() {
    check(
        "
        copied=400 => unlimited -
        delay=2 ticks=2 copied=1 => measuring 1 1
        delay=2 => steering 160
        delay=50 ticks=2 => floor 160 160
        delay=50 pause => measuring 1",
    );
}

#[test]
fn the_rate_stays_above_the_write_rate_however_long_producers_wait() {
    check(
        "
        delay=2 => steering 8
        delay=50 ticks=4 => floor 4 3 3 3
        delay=50 written=40 ticks=4 => floor 4 6 8 10",
    );
    let (mut steering, delays) = (Steering::new(), Histogram::new());
    for ms in 1..100 {
        (0..100).for_each(|_| delays.record(Duration::from_millis(ms * ms)));
        let tick =
            Tick { elapsed: TICK, delays: delays.read(), copied_bytes: 0, written_bytes: 10 << 20, is_urgent: false };
        steering.tick(&tick, false);
    }
    assert_eq!(steering.limit().map(|limit| limit >> 20), Some(50), "1.25 times 40 MiB a second, and nearly 1 more");
}
