//! How a fetch session learns which of its partitions have news, without looking at the others. The session keeps a
//! [`Watch`] on each partition, and arms it before each read. The first change after that puts the partition on the
//! session's [`NewsList`], so a change is either seen by the read or listed.
use std::sync::{Arc, Weak};

use env::sync::Mutex;
use env::{Clock, Instant};
use planted_bugs::planted;
use tokio::sync::Notify;

use crate::Partition;

/// The partitions of one fetch session that have changed, each named by its slot in the session.
#[derive(Default)]
pub struct NewsList {
    state: Mutex<ListedSlots>,
    wake: Notify,
}

#[derive(Default)]
struct ListedSlots {
    slots: Vec<u32>,
    /// Whether some news may end a waiting Fetch. Other news only goes into its response.
    is_urgent: bool,
}

/// The progress of a partition for which a waiting Fetch is woken.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Interest {
    /// A follower waits for appends. A new high watermark is listed, but does not wake it.
    Appends,
    /// A follower that serves consumers also needs each high watermark at once.
    AppendsAndCommits,
    /// A consumer waits for the high watermark, and appends mean nothing to it.
    Commits,
}

/// A fetch session's entry in one partition. Dropping it removes the entry.
pub struct Watch {
    /// The reference is weak, so that a session that its client has left pins no files of a deleted partition.
    partition: Weak<Partition>,
    id: WatchId,
    interest: Interest,
}

/// Names a [`Watch`] within its partition. Arming one that has been dropped is harmless.
#[derive(Clone, Copy, Debug)]
pub struct WatchId(u32);

#[derive(Clone, Copy, Debug)]
pub(crate) enum News {
    Appended,
    /// Anything else that a read may show has changed, such as the role, the ISR or the log start offset.
    Changed,
    Committed,
    /// A download from the bucket has ended.
    Downloaded,
}

/// The watches on one partition.
#[derive(Default)]
pub(crate) struct Watchers {
    entries: Vec<Option<Watcher>>,
    free: Vec<u32>,
}

struct Watcher {
    list: Arc<NewsList>,
    slot: u32,
    interest: Interest,
    state: WatchState,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum WatchState {
    Armed,
    /// The slot has been listed since the watch was armed, but the session has not been woken for it.
    Listed,
    Woken,
}

impl NewsList {
    /// Moves the listed slots to `taken`, which must be empty. A slot may be there twice, or may have left the session.
    pub fn take(&self, taken: &mut Vec<u32>) {
        let mut state = self.state.lock();
        state.is_urgent = false;
        std::mem::swap(&mut state.slots, taken);
    }

    /// Waits until there is news that may end a Fetch, or until the deadline.
    pub async fn until_urgent(&self, clock: &dyn Clock, deadline: Instant) {
        let urgent = async {
            while !self.state.lock().is_urgent {
                self.wake.notified().await;
            }
        };
        tokio::select! { biased;
            () = urgent => {}
            () = async { clock.sleep_until(deadline).await } => {}
        }
    }

    /// Wakes the waiting Fetch without listing a slot.
    pub fn wake(&self) {
        self.state.lock().is_urgent = true;
        self.wake.notify_one();
    }

    fn add(&self, slot: Option<u32>, is_urgent: bool) {
        let mut state = self.state.lock();
        state.slots.extend(slot);
        let wakes = is_urgent && !std::mem::replace(&mut state.is_urgent, true);
        drop(state);
        if wakes {
            self.wake.notify_one();
        }
    }
}

impl Watch {
    /// Creates a watch that is not armed yet.
    pub fn new(partition: &Arc<Partition>, list: &Arc<NewsList>, slot: u32, interest: Interest) -> Self {
        let watcher = Watcher { list: list.clone(), slot, interest, state: WatchState::Woken };
        let id = partition.purgatory().with_watchers(|watchers| watchers.add(watcher));
        Self { partition: Arc::downgrade(partition), id, interest }
    }

    pub fn id(&self) -> WatchId {
        self.id
    }

    pub fn is_on(&self, partition: &Arc<Partition>, interest: Interest) -> bool {
        std::ptr::eq(self.partition.as_ptr(), Arc::as_ptr(partition)) && self.interest == interest
    }

    pub fn partition(&self) -> Option<Arc<Partition>> {
        self.partition.upgrade()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if let Some(partition) = self.partition() {
            partition.purgatory().with_watchers(|watchers| watchers.remove(self.id));
        }
    }
}

impl WatchId {
    /// Has the partition's next change listed. It must be called before the read whose result the session will keep.
    pub fn arm(self, partition: &Partition) {
        partition.purgatory().with_watchers(|watchers| {
            if let Some(Some(watcher)) = watchers.entries.get_mut(self.0 as usize) {
                planted!(LoseIdleWakeup if watcher.state == WatchState::Listed => return);
                watcher.state = WatchState::Armed;
            }
        });
    }
}

impl Watchers {
    /// Tells the sessions of a change. It must be called after the change has become visible to reads.
    pub fn notify(&mut self, news: News) {
        for watcher in self.entries.iter_mut().flatten() {
            let next = match (news, watcher.interest) {
                (News::Appended, Interest::Commits) | (News::Downloaded, Interest::Appends) => continue,
                (News::Committed, Interest::Appends) => WatchState::Listed,
                _ => WatchState::Woken,
            };
            if watcher.state != next && watcher.state != WatchState::Woken {
                let slot = (watcher.state == WatchState::Armed).then_some(watcher.slot);
                watcher.list.add(slot, next == WatchState::Woken);
                watcher.state = next;
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn add(&mut self, watcher: Watcher) -> WatchId {
        let id = self.free.pop().unwrap_or_else(|| {
            self.entries.push(None);
            self.entries.len() as u32 - 1
        });
        self.entries[id as usize] = Some(watcher);
        WatchId(id)
    }

    fn remove(&mut self, id: WatchId) {
        if self.free.len() + 1 == self.entries.len() {
            *self = Self::default();
        } else {
            self.entries[id.0 as usize] = None;
            self.free.push(id.0);
        }
    }
}
