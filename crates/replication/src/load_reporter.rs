//! Builds the load reports of this broker's heartbeats ([`metadata::load_report`]). A report looks at a bounded number
//! of replicas: the incoming ones, those that came or went, and the next ones of a round over all. It reads only memory,
//! so a stuck disk does not delay it.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use env::Instant;
use env::sync::Mutex;
use metadata::PartitionId;
use metadata::load_report::{FETCHERS_MAX, LoadReceipt, LoadReport, REPLICAS_MAX, ReplicaLoad};
use record::BrokerId;

use crate::client_rates::RateMeter;
use crate::partition::Partition;

/// Incoming replicas get at most this many places of a report, and so do replicas that came or went.
const URGENT_MAX: usize = REPLICAS_MAX / 3;
/// A rate is reported again once it has changed by this fraction. It fades for hours after the last request.
const RATE_CHANGE_DIVISOR: u64 = 16;

#[derive(Default)]
pub struct LoadReporter {
    state: Mutex<ReportState>,
    /// Whether any broker is fenced. It spares the followers' fetches the lock otherwise.
    has_fenced: AtomicBool,
    /// The fenced brokers, and whether each has fetched since the last report.
    fenced: Mutex<BTreeMap<BrokerId, bool>>,
}

#[derive(Default)]
struct ReportState {
    replicas: BTreeMap<PartitionId, TrackedReplica>,
    incoming: BTreeSet<PartitionId>,
    came_or_went: BTreeSet<PartitionId>,
    /// The last replica that the rounds over all replicas and over the incoming ones have looked at.
    cursor: Option<PartitionId>,
    incoming_cursor: Option<PartitionId>,
    sequence: u64,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Phase {
    /// The broker has not yet applied the metadata, so it does not know its replicas.
    #[default]
    Starting,
    /// The active controller is of Kafka or of an older release. Reports have no replicas until one is answered.
    Ignored,
    /// The next report begins a series.
    Due,
    Listing,
    Changes,
}

struct TrackedReplica {
    partition: Arc<Partition>,
    /// Only a leader has one. It is boxed, since most replicas are followers.
    meter: Option<Box<RateMeter>>,
    reported: Option<ReplicaLoad>,
}

impl LoadReporter {
    /// Takes note of a new replica, or of a change of its assignment.
    pub(crate) fn track(
        &self,
        partition: &Arc<Partition>,
        assignment: &metadata::Partition,
        node: BrokerId,
        now: Instant,
    ) {
        partition.load.note_reassignment(assignment, node);
        let (id, mut state) = (id_of(partition), self.state.lock());
        match assignment.adding.contains(&node) {
            true => state.incoming.insert(id),
            false => state.incoming.remove(&id),
        };
        if !state.replicas.contains_key(&id) {
            state.note_came_or_went(id);
        }
        let new = || TrackedReplica { partition: partition.clone(), meter: None, reported: None };
        let replica = state.replicas.entry(id).or_insert_with(new);
        let meter = || replica.meter.take().unwrap_or_else(|| Box::new(RateMeter::new(totals(partition), now)));
        replica.meter = (assignment.leader == Some(node)).then(meter);
    }

    pub(crate) fn forget(&self, partition: &Partition) {
        let (id, mut state) = (id_of(partition), self.state.lock());
        state.replicas.remove(&id);
        state.incoming.remove(&id);
        state.note_came_or_went(id);
    }

    /// Lets reports list replicas, once all of them are tracked.
    pub(crate) fn start(&self) {
        let mut state = self.state.lock();
        if state.phase == Phase::Starting {
            state.phase = Phase::Due;
        }
    }

    /// The replicas that reassignments are adding here, unless they are more than `max`.
    pub(crate) fn incoming(&self, max: usize) -> Option<Vec<Arc<Partition>>> {
        let state = self.state.lock();
        let partitions = state.incoming.iter().map(|id| state.replicas[id].partition.clone());
        (state.incoming.len() <= max).then(|| partitions.collect())
    }

    pub(crate) fn set_fenced(&self, brokers: impl Iterator<Item = BrokerId>) {
        let mut fenced = self.fenced.lock();
        *fenced = brokers.map(|id| (id, fenced.get(&id) == Some(&true))).collect();
        self.has_fenced.store(!fenced.is_empty(), Ordering::Relaxed);
    }

    /// Takes note of a follower's Fetch, even one that fails. A fenced broker that fetches is cut off, and not dead.
    pub fn note_fetch(&self, follower: BrokerId) {
        if self.has_fenced.load(Ordering::Relaxed) {
            self.fenced.lock().entry(follower).and_modify(|has_fetched| *has_fetched = true);
        }
    }

    /// Returns the next report, without its directories. The caller must say what became of it.
    pub(crate) fn next_report(&self, now: Instant) -> LoadReport {
        let mut report = self.state.lock().next_report(now);
        let mut fenced = self.fenced.lock();
        let fetchers = fenced.iter_mut().filter_map(|(id, has_fetched)| std::mem::take(has_fetched).then_some(*id));
        report.fenced_fetchers = fetchers.take(FETCHERS_MAX).collect();
        report
    }

    /// Handles the response to the last report. Returns whether the next one should follow at once.
    pub fn answered(&self, receipt: Option<LoadReceipt>) -> bool {
        let mut state = self.state.lock();
        state.phase = match (state.phase, receipt) {
            (Phase::Starting, _) => Phase::Starting,
            (_, None) => Phase::Ignored,
            (Phase::Ignored, _) | (_, Some(LoadReceipt::SendAll)) => Phase::Due,
            (phase, Some(LoadReceipt::Accepted)) => phase,
        };
        state.phase == Phase::Listing || state.phase == Phase::Changes && state.came_or_went.len() > URGENT_MAX
    }

    /// Handles a heartbeat that has failed, and whose report the controller may therefore lack.
    pub fn lost(&self) {
        let mut state = self.state.lock();
        if state.has_series() {
            state.phase = Phase::Due;
        }
    }
}

impl ReportState {
    fn has_series(&self) -> bool {
        matches!(self.phase, Phase::Listing | Phase::Changes)
    }

    fn note_came_or_went(&mut self, id: PartitionId) {
        if self.has_series() {
            self.came_or_went.insert(id);
        }
    }

    fn next_report(&mut self, now: Instant) -> LoadReport {
        self.sequence += 1;
        let is_first = self.phase == Phase::Due;
        if is_first {
            (self.phase, self.cursor) = (Phase::Listing, None);
            self.came_or_went.clear();
        }
        let replicas = if self.has_series() { self.next_replicas(now) } else { Vec::new() };
        let is_complete = self.phase == Phase::Changes;
        LoadReport { sequence: self.sequence, is_first, is_complete, replicas, ..Default::default() }
    }

    fn next_replicas(&mut self, now: Instant) -> Vec<(PartitionId, Option<ReplicaLoad>)> {
        let after = |cursor: Option<PartitionId>| (cursor.map_or(Unbounded, Excluded), Unbounded);
        let incoming = self.incoming.range(after(self.incoming_cursor)).copied();
        let mut ids = take_round(incoming, URGENT_MAX, &mut self.incoming_cursor);
        ids.extend(std::iter::from_fn(|| self.came_or_went.pop_first()).take(URGENT_MAX));
        let all = self.replicas.range(after(self.cursor)).map(|(id, _)| *id);
        ids.extend(take_round(all, REPLICAS_MAX - ids.len(), &mut self.cursor));
        ids.sort_unstable();
        ids.dedup();
        let is_listing = self.phase == Phase::Listing;
        if self.cursor.is_none() {
            self.phase = Phase::Changes;
        }
        let entry = |id: PartitionId| {
            let Some(replica) = self.replicas.get_mut(&id) else { return Some((id, None)) };
            // The controller does not heal a replica that is reported, since it may be on a disk that was replaced.
            if replica.partition.directory().is_offline() {
                return replica.reported.take().map(|_| (id, None));
            }
            let load = replica.sample(now);
            (is_listing || replica.reported.is_none_or(|reported| has_changed(reported, load))).then(|| {
                replica.reported = Some(load);
                (id, Some(load))
            })
        };
        ids.into_iter().filter_map(entry).collect()
    }
}

impl TrackedReplica {
    fn sample(&mut self, now: Instant) -> ReplicaLoad {
        let rates = self.meter.as_mut().and_then(|meter| meter.sample(totals(&self.partition), now));
        ReplicaLoad {
            size_bytes: self.partition.log().size_bytes(),
            untiered_bytes: self.partition.untiered_bytes(),
            rates,
        }
    }
}

/// Takes up to `max` ids of a round. The cursor becomes the last of them, or `None` if the round is over.
fn take_round(
    mut ids: impl Iterator<Item = PartitionId>,
    max: usize,
    cursor: &mut Option<PartitionId>,
) -> Vec<PartitionId> {
    let taken: Vec<PartitionId> = ids.by_ref().take(max).collect();
    *cursor = ids.next().and(taken.last().copied());
    taken
}

fn has_changed(before: ReplicaLoad, now: ReplicaLoad) -> bool {
    let differs = |before: u64, now: u64| before.abs_diff(now) > before / RATE_CHANGE_DIVISOR;
    (before.size_bytes, before.untiered_bytes) != (now.size_bytes, now.untiered_bytes)
        || match (before.rates, now.rates) {
            (Some(before), Some(now)) => {
                differs(before.write, now.write)
                    || differs(before.read, now.read)
                    || differs(before.write_peak, now.write_peak)
            }
            (before, now) => before != now,
        }
}

fn totals(partition: &Partition) -> [u64; 2] {
    [partition.load.written_bytes.value(), partition.load.read_bytes.value()]
}

fn id_of(partition: &Partition) -> PartitionId {
    (partition.topic_id(), partition.name().partition)
}
