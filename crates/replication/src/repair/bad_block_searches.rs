//! Searches the strays that a repair cannot read for bad blocks, so that it gets their other batches. A search reads a
//! whole segment of a failing disk, so it has a thread of its own, and holds up neither consumers nor other repairs.
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::spawn::one_shot_worker;
use env::sync::Mutex;
use env::{Clock, Env, Instant};
use record::Offset;
use storage::{Log, ReadableRuns};

use crate::Replicas;
use crate::damage_reports::id_of;

/// A result that is in use is checked this often for a changed file or a block that has recovered.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A search without a result is repeated after this time.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// A log's directory, and the base offset of a segment.
type SegmentKey = (Arc<Path>, Offset);

#[derive(Default)]
pub(super) struct BadBlockSearches {
    /// No other lock is taken under this one.
    searches: Arc<Mutex<BTreeMap<SegmentKey, Search>>>,
    /// One search runs at a time, so a disk that hangs holds one thread.
    turn: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Clone)]
struct Search {
    log: Arc<Log>,
    /// Whether a read of the segment has failed since its last search.
    is_requested: bool,
    due_at: Instant,
    runs: Option<Arc<ReadableRuns>>,
}

impl BadBlockSearches {
    /// Takes note of a read that has failed, and returns what the last search of its segment has found.
    pub fn request(&self, log: &Arc<Log>, from: Offset) -> Option<Arc<ReadableRuns>> {
        let key = (log.directory(), log.segment_to_read(from)?);
        let new = Search { log: log.clone(), is_requested: false, due_at: Instant::default(), runs: None };

        let mut searches = self.searches.lock();
        let search = searches.entry(key).or_insert(new);
        search.is_requested = true;
        search.runs.clone()
    }

    /// Drops a result with which a read has failed too, as when another block has gone bad.
    pub fn discard(&self, runs: &Arc<ReadableRuns>) {
        for search in self.searches.lock().values_mut() {
            search.runs.take_if(|known| Arc::ptr_eq(known, runs));
        }
    }

    /// Forgets the strays that are gone, and starts the requested search that has been due for longest.
    pub fn start_next(&self, env: &Env, replicas: &Replicas) {
        let mut searches = self.searches.lock().clone();
        for (key, _) in searches.extract_if(.., |_, search| !search.is_stray_kept(replicas)) {
            self.searches.lock().remove(&key);
        }

        let due = searches.into_iter().filter(|(_, search)| search.is_requested && search.due_at <= env.clock.now());
        let Some((key, search)) = due.min_by_key(|(_, search)| search.due_at) else { return };
        let Ok(turn) = self.turn.clone().try_lock_owned() else { return };

        let (searches, clock) = (self.searches.clone(), env.clock.clone());
        let run = move || {
            let search = search.run(key.1, &*clock);
            searches.lock().insert(key, search);
            drop(turn);
        };
        env.spawn.worker("repair", one_shot_worker(run));
    }
}

impl Search {
    fn is_stray_kept(&self, replicas: &Replicas) -> bool {
        replicas.kept_logs(id_of(&self.log)).iter().any(|kept| Arc::ptr_eq(kept, &self.log))
    }

    /// Blocks on the disk. Without a result, the repair reports the error of its own read.
    fn run(self, base_offset: Offset, clock: &dyn Clock) -> Self {
        let began = clock.now();
        let current = self.runs.filter(|runs| runs.is_current());
        let runs = current.or_else(|| self.log.find_readable_runs(base_offset).ok().flatten().map(Arc::new));

        // A slow disk spends at most half of its time on this segment.
        let interval = if runs.is_some() { CHECK_INTERVAL } else { RETRY_INTERVAL };
        let due_at = clock.now() + interval.max(clock.now() - began);
        Self { log: self.log, is_requested: false, due_at, runs }
    }
}
