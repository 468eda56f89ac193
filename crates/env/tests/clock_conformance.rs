//! Conformance tests for `Clock`, run against both the real and the simulated implementation.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use env::Instant;

use crate::harness::on_both;

const SHORT: Duration = Duration::from_millis(3);
/// A duration that no test reaches, even on an overloaded host.
const LONG: Duration = Duration::from_secs(600);

#[test]
fn time_never_goes_back() {
    on_both(|env| async move {
        let (mut last, wall) = (env.clock.now(), env.clock.wall_ms());
        for _ in 0..1000 {
            let now = env.clock.now();
            assert!(now >= last);
            last = now;
        }
        assert!(env.clock.wall_ms() >= wall && wall > 1_600_000_000_000);
    });
}

#[test]
fn a_sleep_ends_at_its_time_and_not_before() {
    on_both(|env| async move {
        let began = env.clock.now();
        env.clock.sleep_until(began + SHORT).await;
        assert!(env.clock.now() >= began + SHORT);
        env.clock.sleep_until(began).await;
        env.clock.sleep_until(Instant(0)).await;
    });
}

#[test]
fn the_earlier_of_two_sleeps_ends_first_whichever_began_first() {
    on_both(|env| async move {
        let now = env.clock.now();
        let mut late = env.clock.sleep_until(now + LONG);
        let mut early = env.clock.sleep_until(now + SHORT);
        let mut never = env.clock.sleep_until(Instant::NEVER);
        poll_fn(|context| {
            assert!(never.as_mut().poll(context).is_pending());
            assert!(late.as_mut().poll(context).is_pending());
            early.as_mut().poll(context)
        })
        .await;
        assert!(env.clock.now() < now + LONG);
    });
}

#[test]
fn a_sleep_wakes_whoever_polled_it_last() {
    on_both(|env| async move {
        // The timer is polled once here, and then awaited in another task. If this thread is preempted, the timer may
        // expire within that poll, so a longer one is tried then.
        let mut span = SHORT;
        let sleep = loop {
            let mut sleep = env.clock.sleep_until(env.clock.now() + span);
            let is_pending = poll_fn(|context| Poll::Ready(sleep.as_mut().poll(context).is_pending())).await;
            if is_pending {
                break sleep;
            }
            span *= 2;
            assert!(span < LONG, "every sleep ends at once");
        };
        let (done, finished) = tokio::sync::oneshot::channel();
        env.spawn.task(
            "sleeper",
            Box::pin(async move {
                sleep.await;
                done.send(()).unwrap();
            }),
        );
        finished.await.unwrap();
    });
}
