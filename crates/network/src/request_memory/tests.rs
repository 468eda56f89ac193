//! Tests which frames get request memory, which wait for it, and which are evicted.
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use super::*;
use crate::connection::tests::ManualClock;

fn poll<T>(future: std::pin::Pin<&mut impl Future<Output = T>>) -> Poll<T> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn what_a_frame_holds_is_given_back_when_it_ends() {
    let (memory, clock) = (RequestMemory::new(100), ManualClock::default());
    let mut charge = memory.begin(clock.now());
    assert_eq!(poll(pin!(charge.add(60, &clock))), Poll::Ready(Ok(())));
    assert_eq!(memory.bytes(), 60);
    drop(charge);
    assert_eq!(memory.bytes(), 0);
}

#[test]
fn one_frame_goes_beyond_the_budget_and_the_next_waits_for_it() {
    let (memory, clock) = (RequestMemory::new(100), ManualClock::default());
    let mut frames = [(); 3].map(|()| memory.begin(clock.now()));
    for frame in &mut frames[..2] {
        assert_eq!(poll(pin!(frame.add(50, &clock))), Poll::Ready(Ok(())));
    }
    let [first, second, third] = &mut frames;
    // Both frames are half received. They would deadlock if the first could not exceed the budget.
    assert_eq!(poll(pin!(first.add(50, &clock))), Poll::Ready(Ok(())));
    assert_eq!(poll(pin!(first.add(50, &clock))), Poll::Ready(Ok(())));
    assert_eq!(poll(pin!(second.add(50, &clock))), Poll::Pending);
    assert_eq!(poll(pin!(third.add(1, &clock))), Poll::Pending);
    assert_eq!(memory.bytes(), 200);
    first.received();
    assert_eq!(poll(pin!(second.add(50, &clock))), Poll::Pending, "it is served, and still there");
    let [first, mut second, _third] = frames;
    drop(first);
    assert_eq!(poll(pin!(second.add(50, &clock))), Poll::Ready(Ok(())));
    assert_eq!(memory.bytes(), 100);
}

#[test]
fn the_slowest_frame_is_evicted() {
    let (memory, clock) = (RequestMemory::new(100), ManualClock::default());
    let mut dribblers = [(); 2].map(|()| memory.begin(clock.now()));
    for dribbler in &mut dribblers {
        assert_eq!(poll(pin!(dribbler.add(60, &clock))), Poll::Ready(Ok(())), "the second goes beyond the budget");
    }
    clock.advance(Duration::from_secs(10));
    let mut honest = memory.begin(clock.now());
    let mut more = pin!(honest.add(50, &clock));
    assert_eq!(poll(more.as_mut()), Poll::Pending);
    let [first, second] = dribblers;
    assert!(!first.receiving.is_evicted() && !second.receiving.is_evicted(), "others may be served in a moment");
    clock.advance(EVICTION_DELAY);
    assert_eq!(poll(more.as_mut()), Poll::Pending);
    assert_eq!(poll(pin!(first.evicted())), Poll::Ready(()));
    assert!(!second.receiving.is_evicted(), "one at a time");
    drop(first);
    assert_eq!(poll(more.as_mut()), Poll::Ready(Ok(())));
}

#[test]
fn waiting_and_complete_frames_are_not_evicted() {
    let (memory, clock) = (RequestMemory::new(100), ManualClock::default());
    let [mut served, mut beyond, mut waiting, mut next] = [(); 4].map(|()| memory.begin(clock.now()));
    assert_eq!(poll(pin!(served.add(60, &clock))), Poll::Ready(Ok(())));
    served.received();
    assert_eq!(poll(pin!(waiting.add(30, &clock))), Poll::Ready(Ok(())));
    assert_eq!(poll(pin!(beyond.add(20, &clock))), Poll::Ready(Ok(())));
    clock.advance(Duration::from_millis(1));
    {
        let (mut of_waiting, mut of_next) = (pin!(waiting.add(30, &clock)), pin!(next.add(20, &clock)));
        for _ in 0..3 {
            assert_eq!(poll(of_waiting.as_mut()), Poll::Pending);
            assert_eq!(poll(of_next.as_mut()), Poll::Pending);
            clock.advance(EVICTION_DELAY / 2);
        }
    }
    assert!(!served.receiving.is_evicted() && !waiting.receiving.is_evicted() && !next.receiving.is_evicted());
}
