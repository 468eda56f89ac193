//! Bounds the wait of a starting broker for its log directories. Work on a directory may take any time, as long as its
//! disk calls return. The directory of the metadata log, and the last one that could be used, are awaited for ever.
use std::future::poll_fn;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use env::{BoxFuture, Clock, Env};

use crate::disks::call_counting_disk::counting_calls;

/// A start goes on without a directory in which no disk call has returned for this long.
pub(crate) const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
/// The time is counted in checks, so that a pause of the process is no stall of a disk.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After each this many checks, the log names the directories that are awaited.
const CHECKS_PER_REMINDER: u64 = 15;

/// Work on one log directory, which runs on a thread of its own.
pub(super) struct DirectoryWork<'p, T> {
    pub path: &'p Path,
    pub outcome: Outcome<T>,
    calls: Arc<AtomicU64>,
    calls_at_last_check: u64,
    stalled_for: Duration,
}

pub(super) enum Outcome<T> {
    Done(T),
    Pending(BoxFuture<T>),
}

impl<'p, T> DirectoryWork<'p, T> {
    /// `begin` gets the environment whose disk the work must use.
    pub fn start(env: &Env, path: &'p Path, begin: impl FnOnce(Env) -> BoxFuture<T>) -> Self {
        let calls = Arc::default();
        let outcome = Outcome::Pending(begin(Env { disk: counting_calls(env.disk.clone(), &calls), ..env.clone() }));
        Self { path, outcome, calls, calls_at_last_check: 0, stalled_for: Duration::ZERO }
    }

    pub fn is_pending(&self) -> bool {
        matches!(self.outcome, Outcome::Pending(_))
    }

    /// Polls pending work, and returns whether it has just ended.
    fn ends(&mut self, context: &mut Context<'_>) -> bool {
        let Outcome::Pending(work) = &mut self.outcome else { return false };
        let Poll::Ready(result) = work.as_mut().poll(context) else { return false };
        self.outcome = Outcome::Done(result);
        true
    }

    fn check(&mut self, reminds: bool) {
        let calls = self.calls.load(Ordering::Relaxed);
        let has_stalled = std::mem::replace(&mut self.calls_at_last_check, calls) == calls;
        self.stalled_for = if has_stalled { self.stalled_for + CHECK_INTERVAL } else { Duration::ZERO };
        if reminds {
            tracing::info!(
                directory = %self.path.display(), seconds_without_progress = self.stalled_for.as_secs(),
                "the node waits until this log directory is open; if that lasts, check its disk"
            );
        }
    }
}

/// Waits until each work is done, or has timed out and stays pending.
pub(super) async fn await_all<T>(
    clock: &dyn Clock,
    works: &mut [DirectoryWork<'_, T>],
    metadata: &Path,
    is_usable: fn(&T) -> bool,
) {
    let (mut checks, mut check_at) = (0, clock.now() + CHECK_INTERVAL);
    loop {
        let has_usable = works.iter().any(|work| matches!(&work.outcome, Outcome::Done(result) if is_usable(result)));
        let has_timed_out =
            |stalled_for: Duration, path: &Path| has_usable && stalled_for >= STARTUP_TIMEOUT && path != metadata;
        if works.iter().all(|work| !work.is_pending() || has_timed_out(work.stalled_for, work.path)) {
            break;
        }
        let one_ends = poll_fn(|context| match works.iter_mut().any(|work| work.ends(context)) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        });
        tokio::select! { biased;
            () = one_ends => continue,
            () = clock.sleep_until(check_at) => {}
        }
        (checks, check_at) = (checks + 1, clock.now() + CHECK_INTERVAL);
        let reminds = checks % CHECKS_PER_REMINDER == 0;
        works.iter_mut().filter(|work| work.is_pending()).for_each(|work| work.check(reminds));
    }
    for work in works.iter().filter(|work| work.is_pending()) {
        tracing::error!(
            directory = %work.path.display(),
            "the log directory is offline: its disk has not responded for {} s", work.stalled_for.as_secs()
        );
    }
}

#[cfg(test)]
mod tests {
    use env::OpenOptions;
    use env::sim::{Settings, World, simulate};

    use super::*;

    #[test]
    fn work_times_out_a_minute_after_its_last_disk_call_however_long_it_has_taken() {
        simulate(Settings::seed(1), |world: World| async move {
            let env = world.host("node").env();
            let recover = |env: Env| -> BoxFuture<()> {
                Box::pin(async move {
                    let file = env.disk.open(Path::new("/file"), OpenOptions::CREATE_NEW).expect("the disk works");
                    for _ in 0..10 {
                        env.clock.sleep_until(env.clock.now() + Duration::from_secs(50)).await;
                        file.read_at(&mut [0], 0).expect("the disk works");
                    }
                    std::future::pending().await
                })
            };
            let (good, began) = (Path::new("/a"), world.now());
            let mut works = [
                DirectoryWork::start(&env, good, |_| Box::pin(async {})),
                DirectoryWork::start(&env, Path::new("/b"), recover),
            ];
            await_all(&*env.clock, &mut works, good, |()| true).await;
            assert!((559..563).contains(&world.now().since(began).as_secs()), "{:?}", world.now().since(began));
        });
    }
}
