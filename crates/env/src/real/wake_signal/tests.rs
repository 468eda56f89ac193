//! Runs a worker's loop and its wake-ups in many orders of their threads. A lost wake-up leaves the worker parked for
//! ever, which shuttle reports as a deadlock.
use shuttle::scheduler::RandomScheduler;
use shuttle::sync::atomic::AtomicUsize;

use super::*;
use crate::real::spawn::run;
use crate::{Next, Worker};

/// Stops once it has seen all its jobs.
struct AwaitsJobs {
    given: Arc<AtomicUsize>,
    expected: usize,
}

impl Worker for AwaitsJobs {
    fn step(&mut self) -> Next {
        if self.given.load(Ordering::SeqCst) == self.expected { Next::Stop } else { Next::Idle }
    }
}

/// Starts a worker's thread. Returns it, and a function that gives it a job.
fn start_worker(expected: usize) -> (thread::JoinHandle<()>, impl Fn() + Clone) {
    let (signal, given) = (Arc::<WakeSignal>::default(), Arc::new(AtomicUsize::new(0)));
    let (own_signal, worker) = (signal.clone(), AwaitsJobs { given: given.clone(), expected });
    let thread = thread::spawn(move || {
        own_signal.bind_to_current_thread();
        run(Box::new(worker), &own_signal);
    });
    let give_job = move || {
        given.fetch_add(1, Ordering::SeqCst);
        signal.wake_by_ref();
    };
    (thread, give_job)
}

fn in_many_orders(model: fn()) {
    let mut config = shuttle::Config::new();
    // Shuttle would warn that it treats every atomic operation as sequentially consistent.
    config.silence_warnings = true;
    shuttle::Runner::new(RandomScheduler::new_from_seed(1, 3_000), config).run(model);
}

#[test]
fn no_wake_up_is_lost_while_a_worker_starts_steps_or_parks() {
    in_many_orders(|| {
        let (worker, give_job) = start_worker(2);
        let give_other_job = give_job.clone();
        thread::spawn(move || with_deferred_wakes(give_other_job));
        give_job();
        worker.join().expect("the worker stops");
    });
}

#[test]
fn a_long_poll_does_not_delay_the_wakes_of_other_threads() {
    in_many_orders(|| {
        let (worker, give_job) = start_worker(2);
        with_deferred_wakes(|| {
            give_job();
            thread::spawn(give_job);
            worker.join().expect("the worker stops");
        });
    });
}

#[test]
fn the_wakes_of_a_poll_are_delivered_at_its_end() {
    in_many_orders(|| {
        let signals = [Arc::<WakeSignal>::default(), Arc::default()];
        with_deferred_wakes(|| {
            signals.iter().cycle().take(10).for_each(Wake::wake_by_ref);
            assert!(!signals.iter().any(|signal| signal.is_woken()));
            assert_eq!(DEFERRED.with(|deferred| deferred.borrow().len()), 2);
        });
        assert!(signals.iter().all(|signal| signal.is_woken()));
        signals[0].clear();
        signals[0].wake_by_ref();
        assert!(signals[0].is_woken(), "a wake-up outside of a poll is not deferred");
    });
}
