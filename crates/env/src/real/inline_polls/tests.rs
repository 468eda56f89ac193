//! Runs tasks, their hosts and workers in many orders of their threads. A lost wake-up leaves a host blocked for ever,
//! which shuttle reports as a deadlock.
use std::pin::Pin;
use std::sync::atomic::AtomicU64;

use shuttle::future::block_on;
use shuttle::scheduler::RandomScheduler;
use shuttle::thread;

use super::*;

const ORDINARY: Affinity = Affinity { runtime: 1, is_eager: false };
const EAGER: Affinity = Affinity { is_eager: true, ..ORDINARY };

/// Events that a future waits for, and how often it was polled.
#[derive(Clone, Default)]
struct Events(Arc<Mutex<EventState>>);

#[derive(Default)]
struct EventState {
    count: usize,
    waker: Option<Waker>,
    polls: usize,
}

impl Events {
    /// The host of a task that ends after `expected` events.
    fn host(&self, expected: usize, affinity: Affinity) -> BoxFuture<()> {
        Box::pin(host(self.until(expected), affinity, Instant::default))
    }

    fn until(&self, expected: usize) -> BoxFuture<()> {
        let events = self.clone();
        Box::pin(std::future::poll_fn(move |context| {
            let mut state = events.0.lock().unwrap();
            state.polls += 1;
            state.waker = Some(context.waker().clone());
            if state.count == expected { Poll::Ready(()) } else { Poll::Pending }
        }))
    }

    fn add(&self) {
        let mut state = self.0.lock().unwrap();
        state.count += 1;
        let waker = state.waker.take();
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }

    /// Adds an event in a task whose poll takes `nanos`.
    fn add_in_task(&self, nanos: u64) {
        let (events, time) = (self.clone(), AtomicU64::new(0));
        let now = move || Instant(time.fetch_add(nanos, Ordering::Relaxed));
        block_on(host(Box::pin(async move { events.add() }), ORDINARY, now));
    }

    fn polls(&self) -> usize {
        self.0.lock().unwrap().polls
    }
}

fn begin(host: &mut BoxFuture<()>) {
    assert!(Pin::new(host).poll(&mut Context::from_waker(Waker::noop())).is_pending());
}

fn in_many_orders(model: fn()) {
    shuttle::Runner::new(RandomScheduler::new_from_seed(1, 3_000), shuttle::Config::new()).run(model);
}

/// Whether `wake` itself polls a waiting task. Its host must end in either case.
fn is_polled_inline(affinity: Affinity, wake: impl FnOnce(&Events)) -> bool {
    let events = Events::default();
    let mut host = events.host(1, affinity);
    begin(&mut host);

    wake(&events);
    let is_polled = events.polls() == 2;

    block_on(host);
    assert_eq!(events.polls(), 2);
    is_polled
}

#[test]
fn no_wake_up_is_lost_while_another_thread_polls() {
    in_many_orders(|| {
        let wakers: [fn(Events); 5] = [
            |events| with_eager_tasks(|| events.add(), || false),
            |events| with_eager_tasks(|| events.add(), || true),
            |events| events.add_in_task(0),
            |events| events.add_in_task(1_000_000),
            |events| events.add(),
        ];
        let events = Events::default();
        for wake in wakers {
            let events = events.clone();
            thread::spawn(move || wake(events));
        }

        block_on(events.host(wakers.len(), EAGER));
    });
}

#[test]
fn a_worker_polls_only_eager_tasks_after_its_step_and_unless_it_is_busy() {
    in_many_orders(|| {
        let step = |events: &Events| {
            events.add();
            assert_eq!(events.polls(), 1);
        };
        assert!(is_polled_inline(EAGER, |events| with_eager_tasks(|| step(events), || false)));
        assert!(!is_polled_inline(EAGER, |events| with_eager_tasks(|| step(events), || true)));
        assert!(!is_polled_inline(ORDINARY, |events| with_eager_tasks(|| step(events), || false)));
        assert!(!is_polled_inline(EAGER, step));
    });
}

#[test]
fn a_task_thread_polls_only_tasks_of_its_runtime_and_only_after_a_short_poll() {
    in_many_orders(|| {
        assert!(is_polled_inline(ORDINARY, |events| events.add_in_task(1_000)));
        assert!(!is_polled_inline(ORDINARY, |events| events.add_in_task(1_000_000)));
        assert!(!is_polled_inline(Affinity { runtime: 2, ..ORDINARY }, |events| events.add_in_task(1_000)));
    });
}

#[test]
fn a_task_whose_poll_was_long_is_left_to_its_host_until_several_have_been_short() {
    in_many_orders(|| {
        let (events, readings) = (Events::default(), AtomicU64::new(0));
        // Only the first poll takes any time.
        let now = move || Instant(readings.fetch_add(1, Ordering::Relaxed).min(1) * 1_000_000);
        let mut host: BoxFuture<()> = Box::pin(host(events.until(usize::MAX), ORDINARY, now));

        for polls in 1..=usize::from(SHORT_POLLS_MIN) {
            begin(&mut host);
            events.add_in_task(0);
            assert_eq!(events.polls(), polls);
        }

        begin(&mut host);
        let polls = events.polls();
        events.add_in_task(0);
        assert_eq!(events.polls(), polls + 1);
    });
}

#[test]
fn a_task_that_wakes_itself_yields_to_its_host() {
    in_many_orders(|| {
        let mut has_yielded = false;
        let yields = std::future::poll_fn(move |context| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        });
        let mut host: BoxFuture<()> = Box::pin(host(Box::pin(yields), ORDINARY, Instant::default));

        begin(&mut host);
        block_on(host);
    });
}

#[test]
fn the_future_is_dropped_with_its_host_even_while_a_worker_polls_it() {
    in_many_orders(|| {
        let events = Events::default();
        let mut host = events.host(2, EAGER);
        begin(&mut host);

        let of_worker = events.clone();
        let worker = thread::spawn(move || with_eager_tasks(|| of_worker.add(), || false));
        drop(host);
        worker.join().unwrap();

        assert_eq!(Arc::strong_count(&events.0), 1);
    });
}
