//! Tests the connection limits and connection creation rates.
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use super::*;

const WINDOWS: Windows = Windows { count: 11, length: Duration::from_secs(1) };

fn at(ms: u64) -> Instant {
    Instant(ms * 1_000_000)
}

fn ip(last: u8) -> IpAddr {
    IpAddr::from([127, 0, 0, last])
}

struct Fixture {
    counts: Arc<ConnectionCounts>,
    limits: ConnectionLimits,
    of_listener: Arc<ListenerCounts>,
}

impl Fixture {
    fn new() -> Self {
        Self { counts: ConnectionCounts::new(WINDOWS), limits: ConnectionLimits::none(), of_listener: Arc::default() }
    }

    fn arrive(&self, listener: &str, ms: u64) -> Duration {
        self.counts.arrive(&listener.into(), &self.limits, at(ms))
    }

    fn acquire_slot(&self, listener: &str, from: IpAddr, ms: u64) -> SlotOutcome {
        self.counts.acquire_slot(from, &listener.into(), &self.of_listener, &self.limits, at(ms))
    }

    fn slot(&self, listener: &str, from: IpAddr) -> ConnectionSlot {
        match self.acquire_slot(listener, from, 0) {
            SlotOutcome::Given(slot) => slot,
            _ => panic!("no slot on {listener} for {from}"),
        }
    }

    fn is_full(&self, listener: &str) -> bool {
        matches!(self.acquire_slot(listener, ip(9), 0), SlotOutcome::Full)
    }
}

#[test]
fn a_slot_is_freed_when_its_connection_ends() {
    let mut fixture = Fixture::new();
    fixture.limits.of_broker.connections_max = 2;
    fixture.limits.of_listeners.insert("INNER".into(), ConnectionQuota { connections_max: 1, ..ConnectionQuota::NONE });
    let inner = fixture.slot("INNER", ip(1));
    assert!(fixture.is_full("INNER") && !fixture.is_full("OUTER"));
    let outer = fixture.slot("OUTER", ip(1));
    assert!(fixture.is_full("OUTER"));
    assert_eq!((fixture.counts.total(), fixture.of_listener.open.value()), (2, 2));
    drop(inner);
    assert!(!fixture.is_full("INNER") && !fixture.is_full("OUTER"));
    drop(outer);
    assert_eq!((fixture.counts.total(), fixture.of_listener.open.value()), (0, 0));
}

#[test]
fn the_inter_broker_listener_is_exempt_from_broker_wide_limits() {
    let mut fixture = Fixture::new();
    fixture.limits.of_broker = ConnectionQuota { connections_max: 1, created_per_second_max: 1.0 };
    fixture.limits.protected = Some("INNER".into());
    fixture.limits.of_listeners.insert("INNER".into(), ConnectionQuota { connections_max: 3, ..ConnectionQuota::NONE });
    let places: Vec<ConnectionSlot> = (0..3).map(|_| fixture.slot("INNER", ip(1))).collect();
    assert!(fixture.is_full("INNER") && fixture.is_full("OUTER"));
    drop(places);
    // Connections of the inter-broker listener do not count towards the broker-wide creation rate either.
    assert!((0..20).all(|_| fixture.arrive("INNER", 0).is_zero()));
    let delays: Vec<bool> = (0..11).map(|_| fixture.arrive("OUTER", 0).is_zero()).collect();
    assert_eq!(delays, [vec![true; 10], vec![false]].concat());
}

#[test]
fn connections_above_the_rate_are_delayed_by_at_most_a_window() {
    let mut fixture = Fixture::new();
    fixture.limits.of_broker.created_per_second_max = 5.0;
    assert!((0..50).all(|_| fixture.arrive("OUTER", 0).is_zero()));
    // 51 connections in 10 s exceed the limit by 0.1 per second, so it takes 0.2 s to get back to 5 per second.
    assert_eq!(fixture.arrive("OUTER", 0), Duration::from_millis(200));
    assert!((0..50).all(|_| fixture.arrive("OUTER", 0) > Duration::ZERO));
    assert_eq!(fixture.arrive("OUTER", 0), WINDOWS.length);
    fixture
        .limits
        .of_listeners
        .insert("INNER".into(), ConnectionQuota { created_per_second_max: 0.0, ..ConnectionQuota::NONE });
    assert_eq!(fixture.arrive("INNER", 20_000), WINDOWS.length);
}

#[test]
fn an_address_above_its_rate_is_throttled_and_not_counted() {
    let mut fixture = Fixture::new();
    fixture.limits.of_broker.created_per_second_max = 1.0;
    fixture.limits.created_per_second_and_ip_max = Some(1.0);
    fixture.limits.created_per_second_overrides.insert(ip(3), 0.1);
    let is_held_back = |from, ms| match fixture.acquire_slot("OUTER", from, ms) {
        SlotOutcome::TooFast(throttle) => {
            assert!(throttle <= WINDOWS.length);
            true
        }
        SlotOutcome::Given(_) => false,
        SlotOutcome::Full | SlotOutcome::TooManyOfAddress => panic!("there is no other limit"),
    };
    for _ in 0..10 {
        assert!(fixture.arrive("OUTER", 0).is_zero() && !is_held_back(ip(2), 0));
    }
    for _ in 0..10 {
        // A throttled connection is removed from the broker-wide rate, so it does not delay the next one further.
        assert_eq!(fixture.arrive("OUTER", 0), WINDOWS.length);
        assert!(is_held_back(ip(2), 0));
    }
    assert_eq!([is_held_back(ip(3), 0), is_held_back(ip(3), 0)], [false, true]);
    assert!(!is_held_back(ip(4), 0));
    assert!(!is_held_back(ip(2), 12_000));
    assert_eq!(fixture.of_listener.throttled.times.value(), 11);
}

#[test]
fn an_address_has_its_own_number_of_connections() {
    let mut fixture = Fixture::new();
    fixture.limits.per_ip_max = 2;
    fixture.limits.per_ip_overrides.insert(ip(3), 1);
    let places = [fixture.slot("OUTER", ip(2)), fixture.slot("INNER", ip(2)), fixture.slot("OUTER", ip(3))];
    assert!(matches!(fixture.acquire_slot("OUTER", ip(2), 0), SlotOutcome::TooManyOfAddress));
    assert!(matches!(fixture.acquire_slot("OUTER", ip(3), 0), SlotOutcome::TooManyOfAddress));
    assert_eq!(fixture.of_listener.refused.value(), 2);
    drop(places);
    fixture.slot("OUTER", ip(3));
}

#[test]
fn above_max_connections_the_longest_idle_are_closed() {
    let mut fixture = Fixture::new();
    fixture.limits.protected = Some("INNER".into());
    let inner = fixture.slot("INNER", ip(1));
    let outer = [1, 2, 3, 4].map(|last| fixture.slot("OUTER", ip(last)));
    outer[0].handle.active(at(30));
    outer[2].handle.active(at(20));
    let leaving = || [&outer[0], &outer[1], &outer[2], &outer[3]].map(|slot| slot.handle.must_close());
    fixture.limits.of_listeners.insert("OUTER".into(), ConnectionQuota { connections_max: 1, ..ConnectionQuota::NONE });
    fixture.limits.of_broker.connections_max = 5;
    fixture.counts.close_excess(&fixture.limits);
    assert_eq!(leaving(), [false; 4], "a listener's own limit closes no connection");
    fixture.limits.of_broker.connections_max = 3;
    fixture.counts.close_excess(&fixture.limits);
    assert_eq!(leaving(), [false, true, false, true]);
    fixture.counts.close_excess(&fixture.limits);
    assert_eq!(leaving(), [false, true, false, true], "closing connections are not counted again");
    // A connection of the inter-broker listener gets a slot, and a client connection is closed to make up for it.
    let another = fixture.slot("INNER", ip(2));
    assert_eq!(leaving(), [false, true, true, true]);
    fixture.limits.of_broker.connections_max = 0;
    fixture.counts.close_excess(&fixture.limits);
    assert_eq!(leaving(), [true; 4]);
    assert!(!inner.handle.must_close() && !another.handle.must_close());
}

#[test]
fn closing_a_connection_wakes_its_task() {
    let fixture = Fixture::new();
    let slot = fixture.slot("OUTER", ip(1));
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(woken.clone());
    let mut leave = std::pin::pin!(CloseSignal::of(&slot.handle));
    let mut poll = || leave.as_mut().poll(&mut Context::from_waker(&waker));
    assert!(poll().is_pending() && poll().is_pending());
    assert!(!woken.0.load(Ordering::Relaxed));
    slot.handle.close();
    assert!(woken.0.load(Ordering::Relaxed));
    assert!(poll().is_ready());
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn at_the_limit_on_descriptors_the_longest_idle_connection_makes_room() {
    let mut fixture = Fixture::new();
    (fixture.limits.descriptors_max, fixture.limits.protected) = (3, Some("INNER".into()));
    let [of_broker, busy, idle] = ["INNER", "OUTER", "OUTER"].map(|listener| fixture.slot(listener, ip(1)));
    let closing = |slots: [&ConnectionSlot; 3]| slots.map(|slot| slot.handle.must_close());
    assert!(fixture.counts.notice(at(0)).is_none() && fixture.is_full("OUTER"));
    assert_eq!(closing([&of_broker, &busy, &idle]), [false; 3], "none has been idle yet");
    busy.handle.active(at(100));
    for _ in 0..2 {
        assert!(matches!(fixture.acquire_slot("OUTER", ip(2), 5_000), SlotOutcome::Full));
        assert_eq!(closing([&of_broker, &busy, &idle]), [false, false, true]);
    }
    drop(idle);
    let new = fixture.slot("OUTER", ip(2));
    assert!(fixture.counts.notice(at(6_000)).is_some_and(|notice| notice.contains("all 3 file descriptors")));
    assert!(fixture.counts.notice(at(66_000)).is_none());
    assert!(fixture.is_full("INNER"));
    assert_eq!(closing([&of_broker, &busy, &new]), [false, false, true], "another broker waits for no idle time");
}
