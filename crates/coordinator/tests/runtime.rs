//! Tests of the coordinator runtime with a minimal state machine: a sum that requests add to or wait on.

use std::time::Duration;

use coordinator::runtime::{
    AppendError, CoordinatorRuntime, Now, PartitionWriter, Response, RuntimeLimits, StateMachine, Step, Timers,
    TooManyRequests, WriteFailure,
};
use env::Instant;
use record::Offset;

#[derive(Default)]
struct Sum {
    sum: i64,
    waiting: Vec<(i64, &'static str)>,
    refused: Vec<i64>,
}

#[derive(Debug, PartialEq)]
struct Outcome(Result<i64, WriteFailure>);

impl Response for Outcome {
    fn fail(&mut self, failure: WriteFailure) {
        self.0 = Err(failure);
    }
}

impl StateMachine for Sum {
    type Record = i64;
    type RequestHandle = &'static str;
    type Response = Outcome;

    fn apply(&mut self, record: &i64) {
        self.sum += record;
    }

    fn append_failed(&mut self, records: &[i64], _: WriteFailure, _: Now, step: &mut Step<Self>) {
        self.refused.extend(records);
        for (_, handle) in self.waiting.drain(..) {
            step.respond(handle, Outcome(Ok(-1)));
        }
    }

    fn drain(&mut self) -> Vec<(&'static str, Outcome)> {
        self.waiting.drain(..).map(|(_, handle)| (handle, Outcome(Ok(0)))).collect()
    }
}

impl Sum {
    fn add(&mut self, number: i64, handle: &'static str, step: &mut Step<Self>) {
        step.record(number);
        let sum = self.sum + number;
        step.respond(handle, Outcome(Ok(sum)));
        let (ready, waiting) = self.waiting.drain(..).partition(|(least, _)| sum >= *least);
        self.waiting = waiting;
        for (_, handle) in ready {
            step.respond(handle, Outcome(Ok(sum)));
        }
    }
}

#[derive(Default)]
struct MemoryLog {
    numbers: Vec<i64>,
    fails: Option<AppendError>,
}

impl PartitionWriter<i64> for MemoryLog {
    fn append(&mut self, records: &[i64], _: bool) -> Result<Offset, AppendError> {
        if let Some(error) = self.fails.take() {
            return Err(error);
        }
        self.numbers.extend(records);
        Ok(Offset(self.numbers.len() as i64))
    }
}

struct Fixture {
    log: MemoryLog,
    runtime: CoordinatorRuntime<Sum>,
    now: Now,
}

impl Fixture {
    fn new(pending_requests_max: usize) -> Fixture {
        let limits = RuntimeLimits { pending_requests_max, commit_timeout: Duration::from_secs(5) };
        let runtime = CoordinatorRuntime::new(Sum::default(), Offset(0), Offset(0), limits);
        Fixture { log: MemoryLog::default(), runtime, now: Now { at: Instant(0), wall_ms: 0, expiry_ms: 0 } }
    }

    fn add(&mut self, number: i64, handle: &'static str) -> Vec<(&'static str, Outcome)> {
        self.runtime
            .request(&mut self.log, self.now, handle, |sum, handle, step| sum.add(number, handle, step))
            .unwrap()
    }

    fn await_sum(&mut self, least: i64, handle: &'static str) -> Vec<(&'static str, Outcome)> {
        let asked =
            self.runtime.request(&mut self.log, self.now, handle, |sum, handle, _| sum.waiting.push((least, handle)));
        asked.unwrap()
    }

    fn read(&mut self, handle: &'static str) -> Vec<(&'static str, Outcome)> {
        let read = |sum: &mut Sum, handle, step: &mut Step<Sum>| step.respond(handle, Outcome(Ok(sum.sum)));
        self.runtime.request(&mut self.log, self.now, handle, read).unwrap()
    }
}

#[test]
fn a_response_waits_for_all_earlier_records() {
    let mut fixture = Fixture::new(10);
    assert_eq!(fixture.read("r1"), [("r1", Outcome(Ok(0)))], "nothing is uncommitted");
    assert_eq!(fixture.add(3, "a"), []);
    assert_eq!(fixture.read("r2"), [], "the 3 that it saw may yet be lost");
    assert_eq!(fixture.add(4, "b"), []);
    assert_eq!(fixture.runtime.committed(Offset(0)), []);
    assert_eq!(fixture.runtime.committed(Offset(1)), [("a", Outcome(Ok(3))), ("r2", Outcome(Ok(3)))]);
    assert_eq!(fixture.runtime.committed(Offset(2)), [("b", Outcome(Ok(7)))]);
    assert_eq!(fixture.read("r3"), [("r3", Outcome(Ok(7)))]);
    assert_eq!(fixture.runtime.pending_requests(), 0);
}

#[test]
fn any_step_may_complete_any_request() {
    let mut fixture = Fixture::new(10);
    assert_eq!(fixture.await_sum(5, "w"), []);
    assert_eq!((fixture.add(3, "a"), fixture.add(4, "b")), (vec![], vec![]));
    assert_eq!(fixture.runtime.committed(Offset(1)), [("a", Outcome(Ok(3)))]);
    assert_eq!(fixture.runtime.committed(Offset(2)), [("b", Outcome(Ok(7))), ("w", Outcome(Ok(7)))]);
}

#[test]
fn pending_requests_are_limited_whether_they_wait_for_the_log_or_for_others() {
    let mut fixture = Fixture::new(2);
    assert_eq!((fixture.await_sum(5, "w"), fixture.add(1, "a")), (vec![], vec![]));
    let full =
        fixture.runtime.request(&mut fixture.log, fixture.now, "b", |sum, handle, step| sum.add(1, handle, step));
    assert!(matches!(full, Err(TooManyRequests("b"))));
    assert_eq!(fixture.log.numbers, [1], "a rejected request writes nothing");
    assert_eq!(fixture.runtime.committed(Offset(1)), [("a", Outcome(Ok(1)))]);
    assert_eq!(fixture.add(1, "b"), []);
}

#[test]
fn a_response_that_times_out_fails_and_its_records_stay() {
    let mut fixture = Fixture::new(10);
    assert_eq!(fixture.add(3, "a"), []);
    fixture.now.at = Instant(1_000_000_000);
    assert_eq!(fixture.add(4, "b"), []);
    assert_eq!(fixture.runtime.next_deadline(), Some(Instant(5_000_000_000)));
    assert_eq!(fixture.runtime.expire(Instant(4_999_999_999)), []);
    assert_eq!(fixture.runtime.expire(Instant(5_000_000_000)), [("a", Outcome(Err(WriteFailure::TimedOut)))]);
    assert_eq!(fixture.runtime.committed(Offset(2)), [("b", Outcome(Ok(7)))]);
    assert_eq!(fixture.runtime.machine().sum, 7);
    assert_eq!(fixture.runtime.next_deadline(), None);
}

#[test]
fn a_rejected_batch_changes_nothing_and_the_state_machine_stays_loaded() {
    let mut fixture = Fixture::new(10);
    for (error, failure) in [
        (AppendError::TooLarge, WriteFailure::TooLarge),
        (AppendError::NotEnoughReplicas, WriteFailure::NotEnoughReplicas),
    ] {
        assert_eq!(fixture.await_sum(100, "w"), []);
        fixture.log.fails = Some(error);
        assert_eq!(
            fixture.add(3, "a"),
            [("a", Outcome(Err(failure))), ("w", Outcome(Ok(-1)))],
            "the state machine completes the waiting request"
        );
        assert!(!fixture.runtime.is_unloaded());
    }
    assert_eq!((fixture.runtime.machine().sum, &*fixture.runtime.machine().refused), (0, &[3, 3][..]));
    assert_eq!(fixture.add(4, "b"), []);
    assert_eq!(fixture.runtime.committed(Offset(1)), [("b", Outcome(Ok(4)))]);
}

#[test]
fn a_fatal_append_error_fails_every_request_once() {
    for error in [AppendError::NotLeader, AppendError::Storage] {
        let mut fixture = Fixture::new(10);
        assert_eq!((fixture.add(3, "a"), fixture.await_sum(100, "w")), (vec![], vec![]));
        fixture.log.fails = Some(error);
        let unloaded = || Outcome(Err(WriteFailure::Unloaded));
        assert_eq!(fixture.add(4, "b"), [("b", unloaded()), ("a", unloaded()), ("w", unloaded())]);
        assert!(fixture.runtime.is_unloaded());
        assert_eq!(fixture.runtime.committed(Offset(1)), []);
        assert_eq!(fixture.runtime.pending_requests(), 0);
    }
}

#[test]
fn resigning_fails_every_request() {
    let mut fixture = Fixture::new(10);
    assert_eq!((fixture.add(3, "a"), fixture.await_sum(100, "w")), (vec![], vec![]));
    let unloaded = || Outcome(Err(WriteFailure::Unloaded));
    assert_eq!(fixture.runtime.resign(), [("a", unloaded()), ("w", unloaded())]);
}

#[test]
fn what_was_loaded_but_is_not_committed_is_waited_for() {
    let limits = RuntimeLimits { pending_requests_max: 10, commit_timeout: Duration::from_secs(5) };
    let machine = Sum { sum: 7, ..Sum::default() };
    let mut runtime = CoordinatorRuntime::new(machine, Offset(2), Offset(1), limits);
    let (mut log, now) =
        (MemoryLog { numbers: vec![3, 4], fails: None }, Now { at: Instant(0), wall_ms: 0, expiry_ms: 0 });
    let read = |sum: &mut Sum, handle, step: &mut Step<Sum>| step.respond(handle, Outcome(Ok(sum.sum)));
    assert_eq!(runtime.request(&mut log, now, "r", read).unwrap(), []);
    assert_eq!(runtime.committed(Offset(2)), [("r", Outcome(Ok(7)))]);
}

#[test]
fn timers_fire_in_order_and_only_when_last_set() {
    let mut timers = Timers::default();
    timers.set("b", Instant(20));
    timers.set("a", Instant(20));
    timers.set("c", Instant(10));
    timers.set("c", Instant(30)); // Setting a key again postpones its deadline.
    timers.set("d", Instant(5));
    timers.cancel(&"d");
    timers.cancel(&"unknown");
    assert_eq!((timers.len(), timers.next_deadline()), (3, Some(Instant(20))));
    assert_eq!(timers.pop_due(Instant(19)), None);
    assert_eq!(
        (timers.pop_due(Instant(20)), timers.pop_due(Instant(20)), timers.pop_due(Instant(20))),
        (Some("a"), Some("b"), None)
    );
    timers.set("c", Instant(1)); // Setting a key again can also make its deadline earlier.
    assert_eq!((timers.pop_due(Instant(20)), timers.is_empty()), (Some("c"), true));
}
