//! What the moves between a broker's log directories share: their turns, since one copies at a time, a throttle, and
//! the reasons why they wait. `future_replica` has the state and the task of each.
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, Instant};
use metadata::Image;
use record::BrokerId;
use storage::LogDir;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::Partition;
use crate::future_replica::MoveError;
use crate::log_dir_placement::Assignments;
use crate::throttle::{QuotaWindows, Throttle};
use crate::waiting_strays::WaitingStrays;

const RATE_KEY: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// A condition is polled at an eighth of the time that it has taken so far, within these limits. The upper one is also
/// how soon a move that waits for the throttle notices a new rate.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// The longest that AlterReplicaLogDirs waits for the marks of its moves, which a stuck disk never writes.
const MARK_WAIT_MAX: Duration = Duration::from_secs(5);
/// The longest that it waits for earlier moves of the same replicas to be committed, which needs the controller.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(5);
/// A throttled move that has fallen further behind its partition during this time is warned about.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

pub struct Moves {
    pub(crate) env: Env,
    pub(crate) assignments: Arc<Assignments>,
    /// These take the copies of abandoned moves.
    pub(crate) strays: Arc<WaitingStrays>,
    pub(crate) throttle: Throttle,
    /// The one permit to copy, which moves get in the order in which they ask.
    turns: Semaphore,
    /// Each accepted move holds a clone until its future log is marked on disk.
    unmarked: UnmarkedMove,
    /// How many moves have waited long for each obstacle, and still do.
    stalls: Mutex<BTreeMap<Obstacle, usize>>,
    /// Why the throttle keeps the move in progress from ending.
    problem: Mutex<Option<String>>,
}

pub(crate) type UnmarkedMove = Arc<()>;

/// What a move waits for.
#[derive(Clone, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Obstacle {
    /// The metadata record that promotes the copy of this partition.
    Commit(String),
    Controller,
    Disk(PathBuf),
}

/// Counts a move as stalled until it is dropped.
pub(crate) struct Stall<'a>(&'a Moves, Obstacle);

/// The right to copy, with the throttle as the move that has it sees it.
pub(crate) struct Turn<'a> {
    moves: &'a Moves,
    /// The rate, the number of records that were left to copy, and the time, as of the last check of the progress.
    checked: Option<(Option<u64>, i64, Instant)>,
    _permit: SemaphorePermit<'a>,
}

impl Moves {
    pub(crate) fn new(env: Env, assignments: Arc<Assignments>, strays: Arc<WaitingStrays>) -> Self {
        Self {
            env,
            assignments,
            strays,
            throttle: Throttle::new(QuotaWindows::default()),
            turns: Semaphore::new(1),
            unmarked: Arc::default(),
            stalls: Mutex::default(),
            problem: Mutex::default(),
        }
    }

    /// Applies the throttle that the metadata has for this broker, also to the move in progress.
    pub(crate) fn configure(&self, image: &Image, node: BrokerId, now: Instant) {
        let rate = image.configs.dynamic_broker_value(node, RATE_KEY).and_then(|rate| rate.trim().parse().ok());
        self.throttle.set_rate(rate, now);
    }

    /// Says what stalled moves wait for, and that the throttle is below the write rate of the partition that is moved.
    pub(crate) fn notices(&self) -> Vec<String> {
        let stalls: Vec<String> = self.stalls.lock().keys().map(Obstacle::notice).collect();
        stalls.into_iter().chain(self.problem.lock().clone()).collect()
    }

    pub(crate) fn accept(&self) -> UnmarkedMove {
        self.unmarked.clone()
    }

    /// Starts a move once the replica's previous one is committed. Kafka never refuses a request for that reason.
    /// `start` is told whether it will be called again if it is busy.
    pub(crate) async fn start_when_free(
        &self,
        asked_at: Instant,
        start: impl Fn(bool) -> Result<(), MoveError>,
    ) -> Result<(), MoveError> {
        let mut result = Err(MoveError::Busy);
        self.until(|| {
            let may_wait = self.env.clock.now() < asked_at + COMMIT_WAIT_MAX;
            result = start(may_wait);
            result != Err(MoveError::Busy) || !may_wait
        })
        .await;
        result
    }

    /// Waits, with a timeout, until a restart would resume every move that has been accepted.
    pub async fn until_durable(&self) {
        let deadline = self.env.clock.now() + MARK_WAIT_MAX;
        self.until(|| Arc::strong_count(&self.unmarked) == 1 || self.env.clock.now() >= deadline).await;
    }

    /// Waits for the right to copy between these directories. It is not taken while another move is stalled by one.
    pub(crate) async fn take_turn(&self, directories: [&LogDir; 2]) -> Turn<'_> {
        let obstacles = directories.map(Obstacle::disk);
        let is_free = || !self.stalls.lock().keys().any(|obstacle| obstacles.contains(obstacle));
        loop {
            self.until(is_free).await;
            let permit = self.turns.acquire().await.expect("this semaphore is never closed");
            if is_free() {
                return Turn { moves: self, checked: None, _permit: permit };
            }
        }
    }

    pub(crate) fn stall(&self, obstacle: Obstacle) -> Stall<'_> {
        let is_first = *self.stalls.lock().entry(obstacle.clone()).and_modify(|count| *count += 1).or_insert(1) == 1;
        if is_first {
            tracing::warn!("{}", obstacle.notice());
        }
        Stall(self, obstacle)
    }

    pub(crate) async fn until(&self, mut holds: impl FnMut() -> bool) {
        let (clock, began) = (&self.env.clock, self.env.clock.now());
        while !holds() {
            let now = clock.now();
            clock.sleep_until(now + (now.since(began) / 8).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
        }
    }
}

impl Obstacle {
    pub fn disk(directory: &LogDir) -> Self {
        Self::Disk(directory.path().to_owned())
    }

    fn notice(&self) -> String {
        match self {
            Self::Commit(partition) => format!(
                "{partition} takes no records on this broker until the controller has recorded its move to another log \
                 directory; check the controllers"
            ),
            Self::Controller => "moves between log directories wait until the controller has confirmed the replica's \
                                 present directory; check the controllers, and that the replica is in sync"
                .to_owned(),
            Self::Disk(path) => format!(
                "moves between log directories wait for the disk of {}, which is full, stuck or slow; repair it, or cancel them",
                path.display()
            ),
        }
    }
}

impl Drop for Stall<'_> {
    fn drop(&mut self) {
        self.0.stalls.lock().retain(|obstacle, count| {
            *count -= usize::from(*obstacle == self.1);
            *count > 0
        });
    }
}

impl Turn<'_> {
    /// Returns whether the move, which is `lag` records behind, may copy now. If not, it has waited a while. The last
    /// records never wait, since producers are paused meanwhile.
    pub async fn admits(&mut self, partition: &Partition, lag: i64) -> bool {
        let (clock, now) = (&self.moves.env.clock, self.moves.env.clock.now());
        self.check_progress(partition, lag, now);
        let ready_at = self.moves.throttle.ready_at(now);
        if ready_at <= now || partition.is_paused() {
            return true;
        }
        clock.sleep_until(ready_at.min(now + POLL_INTERVAL_MAX)).await;
        false
    }

    fn check_progress(&mut self, partition: &Partition, lag: i64, now: Instant) {
        let rate = self.moves.throttle.rate();
        let before = self.checked.filter(|(rate_then, ..)| *rate_then == rate);
        if before.is_some_and(|(.., at)| now.since(at) < PROGRESS_INTERVAL) {
            return;
        }
        self.checked = Some((rate, lag, now));
        let problem = rate.filter(|_| before.is_some_and(|(_, lag_then, _)| lag > lag_then)).map(|rate| {
            format!(
                "the move of {} to another log directory cannot end, and later moves wait for it: the partition is \
                 written faster than it is copied, and {RATE_KEY} is {rate}; raise or remove the throttle",
                partition.name()
            )
        });
        let known = std::mem::replace(&mut *self.moves.problem.lock(), problem.clone());
        if let (None, Some(problem)) = (known, problem) {
            tracing::warn!("{problem}");
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *self.moves.problem.lock() = None;
    }
}
