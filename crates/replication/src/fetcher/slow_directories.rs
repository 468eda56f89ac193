//! Bounds every wait of a fetcher for a log directory, so that one directory cannot hold up the replicas in the others.
//! A directory that outlasts such a wait is slow, and no Fetch waits for it until it has done that work. After
//! `ottla.replica.stall.timeout.ms` it is stuck, and all of its partitions leave the fetch sessions.
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::Instant;
use env::sync::Mutex;
use record::{Offset, TopicId};
use storage::LogDir;

use super::{Fetcher, Lane};
use crate::Partition;
use crate::purgatory::{DelayedRequest, Registration, WaitCondition};

/// The slow and stuck log directories of this broker by their ids, which all its fetchers share.
#[derive(Default)]
pub(super) struct SlowDirectories(Mutex<BTreeMap<TopicId, SlowDirectory>>);

struct SlowDirectory {
    directory: LogDir,
    awaited: Awaited,
    stuck_at: Instant,
    state: DirectoryState,
}

/// The work that a fetcher has stopped waiting for.
pub(super) enum Awaited {
    Sync {
        partition: Weak<Partition>,
        end: Offset,
    },
    /// Producers may take all space that is freed, so a commit after the first `commits` also counts as progress.
    BufferSpace {
        bytes: usize,
        commits: u64,
    },
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum DirectoryState {
    Slow,
    Stuck,
}

/// The state of each directory that is slow or stuck, by its id.
pub(super) type DirectoryStates = BTreeMap<TopicId, DirectoryState>;

/// How long an in-sync fetcher waits for one of several directories. It is far below the stall timeout, after which
/// leaders remove a silent follower from all ISRs.
const SHARED_WAIT_MAX: Duration = Duration::from_millis(100);

impl SlowDirectories {
    /// Forgets the directories that have done the awaited work, and returns the states of the others.
    pub fn check(&self, now: Instant) -> DirectoryStates {
        let mut all = self.0.lock();
        if all.is_empty() {
            return DirectoryStates::new();
        }
        all.retain(|_, slow| slow.check(now));
        all.iter().map(|(id, slow)| (*id, slow.state)).collect()
    }

    pub fn notices(&self) -> Vec<String> {
        let all = self.0.lock();
        all.values().filter(|slow| slow.state == DirectoryState::Stuck).map(SlowDirectory::problem).collect()
    }

    fn state_of(&self, directory: &LogDir) -> Option<DirectoryState> {
        self.0.lock().get(&directory.id()).map(|slow| slow.state)
    }
}

impl SlowDirectory {
    /// Updates the state, and returns whether the work is still awaited.
    fn check(&mut self, now: Instant) -> bool {
        let directory = &self.directory;
        let is_awaited = match &self.awaited {
            _ if directory.is_offline() => return false,
            Awaited::Sync { partition, end } => partition.upgrade().is_some_and(|it| it.awaits_sync(*end)),
            Awaited::BufferSpace { bytes, commits } => {
                !directory.admits(*bytes) && directory.activity().commits == *commits
            }
        };
        match (is_awaited, self.state) {
            (true, DirectoryState::Slow) if now >= self.stuck_at => {
                self.state = DirectoryState::Stuck;
                tracing::warn!("{}", self.problem());
            }
            (false, DirectoryState::Stuck) => {
                tracing::info!(directory = %directory.path().display(), "the directory's followers fetch again");
            }
            _ => {}
        }
        is_awaited
    }

    fn problem(&self) -> String {
        format!(
            "the followers in {} have stopped fetching, because its disk does not complete their writes; they go \
             on when it does",
            self.directory.path().display()
        )
    }
}

impl Fetcher {
    /// Waits until the logs are durable up to these offsets or never will be. Returns false if it stops waiting
    /// earlier, and the directories that are late then count as slow.
    pub(super) async fn await_syncs(&self, appended: &[(Arc<Partition>, Offset)]) -> bool {
        let waiting = DelayedRequest::new(appended.len());
        let register = |(partition, end): &(Arc<Partition>, Offset)| {
            let registration = partition.register(WaitCondition::Durable(*end), &waiting);
            if partition.awaits_sync(*end) {
                return Some(registration);
            }
            registration.holds();
            None
        };
        let _registrations: Vec<Registration> = appended.iter().filter_map(register).collect();
        let clock = &*self.common.env.clock;
        if waiting.until(clock, clock.now() + self.directory_wait_max()).await {
            return true;
        }
        for (partition, end) in appended.iter().filter(|(partition, end)| partition.awaits_sync(*end)) {
            self.note_slow(partition.directory(), Awaited::Sync { partition: Arc::downgrade(partition), end: *end });
        }
        false
    }

    /// Awaits work of the partition's log directory, or returns `None` if that takes too long.
    pub(super) async fn await_directory<T>(&self, partition: &Partition, work: impl Future<Output = T>) -> Option<T> {
        let timeout = async {
            let clock = &*self.common.env.clock;
            match (self.common.slow_directories.state_of(&partition.directory()), self.lane) {
                (Some(DirectoryState::Stuck), _) | (Some(DirectoryState::Slow), Lane::InSync) => {}
                _ => clock.sleep_until(clock.now() + self.directory_wait_max()).await,
            }
        };
        tokio::select! { biased;
            done = work => Some(done),
            () = timeout => None,
        }
    }

    /// Like [`Self::await_directory`], for work that must not be dropped. If it is late, it goes on as a task of its
    /// own.
    pub(super) async fn await_or_detach<T: Send + 'static>(
        &self,
        partition: &Partition,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let mut work = Box::pin(work);
        let done = self.await_directory(partition, &mut work).await;
        if done.is_none() {
            self.common.env.spawn.task("log truncation", Box::pin(async move { drop(work.await) }));
        }
        done
    }

    pub(super) fn note_slow(&self, directory: LogDir, awaited: Awaited) {
        let stuck_at = self.common.env.clock.now() + (self.common.stall_timeout - self.directory_wait_max());
        let slow = SlowDirectory { directory, awaited, stuck_at, state: DirectoryState::Slow };
        self.common.slow_directories.0.lock().entry(slow.directory.id()).or_insert(slow);
    }

    /// The wait takes the whole stall timeout where it delays no producer that would not wait for this directory
    /// anyway.
    fn directory_wait_max(&self) -> Duration {
        let is_shared = self.lane == Lane::InSync && self.common.directories.all().len() > 1;
        let timeout = self.common.stall_timeout;
        if is_shared { SHARED_WAIT_MAX.min(timeout / 2) } else { timeout }
    }
}
