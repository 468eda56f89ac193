//! The limit on the nodes that all tests on this machine run at once. A slot is a file on which a test holds a lock.
//! `tests-clients/harness/node_slots.py` takes the same slots in the same way.
use std::cell::RefCell;
use std::fs::{File, TryLockError};
use std::marker::PhantomData;
use std::path::Path;
use std::time::Duration;

const NODES_PER_CORE: usize = 16;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Counts nodes against the reservation of this thread's test, until it is dropped on the same thread.
pub struct RunningNodes(usize, PhantomData<*const ()>);

#[derive(Default)]
struct Reservation {
    slots: Vec<File>,
    // running <= reserved
    running: usize,
    reserved: usize,
}

thread_local! {
    /// A test keeps its slots until its thread ends, so a restart of a node never waits.
    static RESERVATION: RefCell<Reservation> = RefCell::default();
}

/// Waits until this test may run `count` nodes at once. A test with one process at a time need not call it.
pub fn reserve_nodes(count: usize) {
    let directory = std::env::temp_dir().join(format!("ottla-test-nodes-{}", rustix::process::getuid().as_raw()));
    std::fs::create_dir_all(&directory).unwrap();
    let parse = |text: String| text.parse().expect("OTTLA_TEST_NODES must be a number");
    let limit = std::env::var("OTTLA_TEST_NODES").map_or(NODES_PER_CORE * env::real::cores(), parse);

    RESERVATION.with_borrow_mut(|reservation| {
        // Two tests that wait while they hold slots could wait for each other.
        assert_eq!(reservation.running, 0, "call `reserve_nodes({count})` before the test starts its first node");
        reservation.slots.clear();
        reservation.slots = take_slots(&directory, count, limit);
        reservation.reserved = count;
    });
}

fn take_slots(directory: &Path, count: usize, limit: usize) -> Vec<File> {
    // Only the holder of the gate collects slots, so small tests cannot starve a large one.
    let gate = File::create(directory.join("gate")).unwrap();
    gate.lock().unwrap();

    let wanted = count.min(limit);
    let mut slots = Vec::new();
    loop {
        let missing = wanted - slots.len();
        slots.extend((0..limit).filter_map(|slot| try_slot(directory, slot)).take(missing));
        if slots.len() == wanted {
            return slots;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn try_slot(directory: &Path, slot: usize) -> Option<File> {
    let file = File::create(directory.join(slot.to_string())).unwrap();
    match file.try_lock() {
        Ok(()) => Some(file),
        Err(TryLockError::WouldBlock) => None,
        Err(TryLockError::Error(error)) => panic!("slot {slot} in {}: {error}", directory.display()),
    }
}

impl RunningNodes {
    pub fn add(count: usize) -> Self {
        let running = RESERVATION.with_borrow(|reservation| reservation.running) + count;
        if RESERVATION.with_borrow(|reservation| reservation.reserved) < running {
            reserve_nodes(running);
        }
        RESERVATION.with_borrow_mut(|reservation| reservation.running = running);
        Self(count, PhantomData)
    }
}

impl Drop for RunningNodes {
    fn drop(&mut self) {
        RESERVATION.with_borrow_mut(|reservation| reservation.running -= self.0);
    }
}

#[test]
fn a_test_waits_for_the_slots_of_another_and_never_needs_more_than_all() {
    let home = super::TestDir::new("slots");
    let first = take_slots(home.path(), 2, 3);
    std::thread::scope(|scope| {
        let second = scope.spawn(|| take_slots(home.path(), 5, 3));
        super::until("the second test has the last slot", || try_slot(home.path(), 2).is_none());
        assert!(!second.is_finished());

        drop(first);
        assert_eq!(second.join().unwrap().len(), 3);
    });
}
