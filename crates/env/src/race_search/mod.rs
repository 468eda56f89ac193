//! The search for races in a test build. With the variable `OTTLA_RANDOM_PAUSES=N`, a thread sleeps at one in N of its
//! locks, unlocks, polls and wake-ups, as if it were preempted there. The process also writes a line `lock order: A -> B`
//! to stderr when a thread first takes a lock of type B while it holds one of type A, so that a test can look for cycles.
//! A test that schedules the threads itself learns of their locks through [`observe_locks`].
pub(crate) mod locks;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io::Write as _;
use std::sync::LazyLock;
use std::time::Duration;

/// The pauses are spread evenly over the powers of two from 16 µs to 16 ms.
const PAUSE_MICROS_MIN: u64 = 16;
const PAUSE_DOUBLINGS_MAX: u64 = 10;

/// The N of `OTTLA_RANDOM_PAUSES`, or 0 without the variable.
static ONE_IN: LazyLock<u64> = LazyLock::new(|| {
    let parse = |text: String| text.parse().expect("OTTLA_RANDOM_PAUSES must be a number");
    std::env::var("OTTLA_RANDOM_PAUSES").map_or(0, parse)
});

/// The pairs of lock types that have been reported.
static REPORTED: parking_lot::Mutex<BTreeSet<(&str, &str)>> = parking_lot::Mutex::new(BTreeSet::new());

thread_local! {
    static RANDOM_STATE: Cell<u64> = const { Cell::new(0) };
    /// The address and the type of each lock that this thread holds.
    static HELD: RefCell<Vec<(usize, &'static str)>> = const { RefCell::new(Vec::new()) };
    static OBSERVER: Cell<Option<fn(LockEvent)>> = const { Cell::new(None) };
}

/// What a thread does with the lock at an address.
#[derive(Clone, Copy, Debug)]
pub enum LockEvent {
    WillLock(usize),
    HasUnlocked(usize),
}

/// Calls `observer` before each lock and after each unlock on this thread.
pub fn observe_locks(observer: Option<fn(LockEvent)>) {
    OBSERVER.set(observer);
}

pub(crate) fn pause_at_random() {
    if *ONE_IN != 0 && random().is_multiple_of(*ONE_IN) {
        std::thread::sleep(Duration::from_micros(PAUSE_MICROS_MIN << (random() % (PAUSE_DOUBLINGS_MAX + 1))));
    }
}

fn before_lock(address: usize, type_name: &'static str) {
    if let Some(observer) = OBSERVER.get() {
        return observer(LockEvent::WillLock(address));
    }
    if *ONE_IN == 0 {
        return;
    }
    // The list is gone while the thread ends, and such a late lock is not worth a report.
    let _ = HELD.try_with(|held| {
        for (_, outer) in held.borrow().iter() {
            if REPORTED.lock().insert((outer, type_name)) {
                let _ = std::io::stderr().write_all(format!("lock order: {outer} -> {type_name}\n").as_bytes());
            }
        }
        held.borrow_mut().push((address, type_name));
    });
    pause_at_random();
}

fn after_unlock(address: usize) {
    if let Some(observer) = OBSERVER.get() {
        return observer(LockEvent::HasUnlocked(address));
    }
    if *ONE_IN == 0 {
        return;
    }
    let _ = HELD.try_with(|held| held.borrow_mut().retain(|(other, _)| *other != address));
    pause_at_random();
}

/// Returns the next number of this thread's xorshift generator, which the kernel seeds.
fn random() -> u64 {
    let mut state = RANDOM_STATE.get();
    while state == 0 {
        let mut seed = [0; 8];
        crate::Rng::fill(&crate::real::Rng, &mut seed);
        state = u64::from_le_bytes(seed);
    }
    state ^= state << 13;
    state ^= state >> 7;
    state ^= state << 17;
    RANDOM_STATE.set(state);
    state
}
