//! Tests of history and of the table of clients, with a clock that the test moves, and with real allocations counted.
use std::pin::pin;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::task::{Context, Waker};

use env::BoxFuture;
use security::Principal;

use super::*;

const HOUR_MS: u64 = 3_600_000;

#[derive(Default)]
struct TestClock {
    now_ms: AtomicU64,
    wall_offset_ms: AtomicI64,
}

impl Clock for TestClock {
    fn now(&self) -> Instant {
        Instant(self.now_ms.load(Ordering::Relaxed) * 1_000_000)
    }

    fn wall_ms(&self) -> i64 {
        self.wall_offset_ms.load(Ordering::Relaxed).saturating_add(self.now_ms.load(Ordering::Relaxed) as i64)
    }

    fn sleep_until(&self, _: Instant) -> BoxFuture<()> {
        unreachable!("the tests move the clock themselves")
    }
}

struct Fixture {
    clock: Arc<TestClock>,
    activity: Activity,
}

fn topic(number: u32) -> TopicId {
    TopicId(u128::from(number).to_be_bytes())
}

impl Fixture {
    fn new(bytes_max: usize) -> Fixture {
        let clock = Arc::new(TestClock::default());
        Fixture { activity: Activity::new(clock.clone(), bytes_max), clock }
    }

    fn connect(&self, client_id: &str) -> Peer {
        let peer = Peer::new(Arc::new(Principal::user("alice")), ([10, 0, 0, 7], 4000).into(), "PLAINTEXT".into());
        self.activity.count_request(&peer, Some(client_id));
        peer
    }

    fn produce(&self, peer: &Peer, number: u32, bytes: u64) {
        self.activity.count(peer, |counts| counts.produced(topic(number), bytes, 1));
    }

    fn sample_after(&self, ms: u64) {
        self.clock.now_ms.fetch_add(ms, Ordering::Relaxed);
        let mut sample = pin!(self.activity.sample(Distribution::NONE, |id| id != topic(u32::MAX)));
        while sample.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {}
    }

    /// The age in seconds and the rate of written bytes of each step.
    fn written(&self, number: Option<u32>, range: Range) -> Vec<(u64, f64)> {
        let steps = self.activity.history(number.map(topic), range).steps;
        steps.iter().map(|step| (step.age_ms / 1000, step.rates.bytes_in)).collect()
    }
}

#[test]
fn an_idle_step_is_zero_and_a_stall_is_a_gap_without_a_spike() {
    let test = Fixture::new(BYTES_MAX);
    let peer = test.connect("writer");
    test.produce(&peer, 1, 2000);
    test.produce(&peer, 2, 200);
    test.sample_after(2000);
    test.sample_after(2000);
    test.produce(&peer, 1, 20_000);
    test.sample_after(20_000);
    assert_eq!(test.written(Some(1), Range::Minutes), [(24, 1000.0), (22, 0.0), (2, 1000.0)]);
    assert_eq!(test.written(None, Range::Minutes), [(24, 1100.0), (22, 0.0), (2, 1000.0)]);
    assert_eq!(test.written(None, Range::Day), [(24, 925.0)], "a step that has only begun shows its mean so far");
    assert_eq!(test.activity.topic_rates()[&topic(2)].bytes_in, 8.3333);
    (0..5).for_each(|_| test.sample_after(2000));
    assert!(test.activity.topic_rates().is_empty() && test.activity.broker_load().rates.is_zero());
    assert!(test.activity.active.lock().is_empty(), "an idle connection is not visited");
}

#[test]
fn a_clock_that_jumps_back_changes_nothing_and_one_that_jumps_ahead_leaves_a_gap() {
    let test = Fixture::new(BYTES_MAX);
    let peer = test.connect("writer");
    let step_with_wall_offset = |offset_ms: i64| {
        test.clock.wall_offset_ms.store(offset_ms, Ordering::Relaxed);
        test.produce(&peer, 1, 2000);
        test.sample_after(2000);
        test.written(Some(1), Range::Minutes)
    };
    step_with_wall_offset(0);
    assert_eq!(step_with_wall_offset(-3_600_000), [(4, 1000.0), (2, 1000.0)]);
    assert_eq!(step_with_wall_offset(-3_540_000), [(66, 1000.0), (64, 1000.0), (2, 1000.0)]);
    for offset_ms in [i64::MAX, i64::MIN, 0] {
        assert!(step_with_wall_offset(offset_ms).iter().all(|(age, rate)| *age < 10 && *rate == 1000.0));
    }
}

#[test]
fn each_range_keeps_its_span_and_the_last_lag_of_each_step() {
    let test = Fixture::new(BYTES_MAX);
    for second in (0..25 * 3600).step_by(10) {
        test.activity.record_lag("billing", second, (second % 20 == 0).then_some(0.5));
        test.sample_after(10_000);
    }
    for (range, samples) in [(Range::Minutes, 30), (Range::Hour, 120), (Range::Day, 144)] {
        let lag = test.activity.lag_history("billing", range);
        assert_eq!((lag.samples.len(), lag.truncated, lag.samples[0].age_ms), (samples, false, range.span_ms()));
        let last = lag.samples[samples - 1];
        assert_eq!((last.records, last.seconds), (89_990.0, None));
    }
    test.activity.forget_group("billing");
    assert!(test.activity.lag_history("billing", Range::Day).samples.is_empty());
}

#[test]
fn a_client_stays_among_the_users_of_its_topics_for_a_day() {
    let test = Fixture::new(BYTES_MAX);
    let (one, two, idle) = (test.connect("app"), test.connect("app"), test.connect(&"ü".repeat(9000)));
    test.produce(&one, 1, 4000);
    test.produce(&one, u32::MAX, 2000);
    test.activity.count(&two, |counts| counts.consumed(topic(2), 0, 0));
    test.activity.count(&two, |counts| counts.throttled(Duration::from_secs(30)));
    test.sample_after(2000);
    let users = |number: Option<u32>| test.activity.clients(number.map(topic)).0;
    let all = users(None);
    assert_eq!((all.len(), all[1].identity.client_id.len()), (2, 256));
    assert_eq!((all[0].usage.connections, all[0].usage.rates.bytes_in, all[0].usage.requests), (2, 3000.0, 1.0));
    assert_eq!(users(Some(1))[0].usage.rates.bytes_in, 2000.0);
    assert_eq!((users(Some(2))[0].usage.write_age_ms, users(Some(2))[0].usage.read_age_ms), (None, Some(0)));
    test.sample_after(30_000);
    assert_eq!(users(None)[0].usage.throttle_ms, 30_000, "a throttled client sends nothing meanwhile");

    test.produce(&idle, 3, 1);
    [one, two, idle].iter().for_each(|peer| test.activity.disconnect(peer));
    test.sample_after(HOUR_MS);
    assert!(users(None).is_empty() && users(Some(u32::MAX)).is_empty(), "that topic is deleted");
    assert_eq!((users(Some(1))[0].usage.connections, users(Some(1))[0].usage.throttle_ms), (0, 0));
    assert_eq!(users(Some(3)).len(), 1, "it wrote and left between two samples");
    test.sample_after(24 * HOUR_MS);
    assert!(users(Some(1)).is_empty());
}

/// Keeps all topics and groups busy in all ranges, and returns the most bytes that were ever allocated.
fn peak_bytes(bytes_max: usize, topics: u32, groups: u32, samples: u32, check: impl FnOnce(&Fixture)) -> usize {
    let mut charged = 0;
    let allocations = allocation_counter::measure(|| {
        let test = Fixture::new(bytes_max);
        for sample in 0..samples {
            // Each client leaves at once, so that the table of clients reaches its bound too.
            for first in (0..topics).step_by(100) {
                let peer = test.connect(&format!("writer-{sample}-{first}"));
                (first..topics.min(first + 100)).for_each(|number| test.produce(&peer, number, 1000));
                test.activity.disconnect(&peer);
            }
            (0..groups).for_each(|group| test.activity.record_lag(&format!("{group:0100}"), 5, Some(1.0)));
            (0..108).for_each(|bucket| test.activity.count_fetch_latency(Duration::from_nanos(250 << (bucket / 4))));
            let range = Range::ALL[2 - (3 * sample / samples) as usize];
            test.sample_after(range.step_ms());
        }
        charged = test.activity.bytes();
        check(&test);
    });
    assert!((allocations.bytes_max as usize / 2..=bytes_max).contains(&charged), "{charged} of {allocations:?}");
    allocations.bytes_max as usize
}

#[test]
fn history_of_10_000_topics_and_1_000_groups_stays_within_its_bound() {
    let bytes = peak_bytes(BYTES_MAX, 10_000, 1_000, 75, |test| {
        for number in [0, 9_999] {
            let history = test.activity.history(Some(topic(number)), Range::Minutes);
            assert!(history.truncated && history.steps.len() >= 12, "{history:?}");
            assert!(history.steps.iter().all(|step| step.rates.bytes_in == 500.0), "what is dropped is no zero");
        }
        assert!(test.activity.lag_history(&format!("{:0100}", 7), Range::Minutes).truncated);
        assert!(!test.activity.history(None, Range::Day).truncated);
        assert!(test.activity.clients(Some(topic(0))).1);
        assert_eq!(test.activity.topic_rates().len(), 10_000);
    });
    println!("{bytes} bytes");
    assert!((BYTES_MAX / 2..=BYTES_MAX).contains(&bytes), "{bytes} bytes");
}

#[test]
fn a_small_bound_refuses_new_series_and_says_so() {
    let bytes = peak_bytes(BYTES_MIN, 2_000, 200, 30, |test| {
        let history = test.activity.history(Some(topic(1_999)), Range::Minutes);
        assert!(history.truncated && history.steps.is_empty(), "{history:?}");
        assert_eq!(test.written(Some(0), Range::Minutes).len(), 8);
        assert_eq!(test.activity.topic_rates().len(), 2_000, "current rates do not need a series");

        // After a day without traffic the memory is free again.
        test.sample_after(25 * HOUR_MS);
        let peer = test.connect("late");
        for _ in 0..50 {
            test.produce(&peer, 1_999, 1000);
            test.sample_after(2000);
        }
        assert!(!test.activity.history(Some(topic(1_999)), Range::Minutes).truncated);
    });
    assert!(bytes <= BYTES_MIN, "{bytes} bytes");
}

#[test]
fn memory_is_allocated_only_as_needed() {
    assert!(peak_bytes(BYTES_MAX, 3, 1, 450, |_| ()) < 600 << 10);
}
