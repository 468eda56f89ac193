//! The one task that checks all replicas in turn, and starts a bounded number of jobs for those that have work. Each log
//! directory has a queue for each kind of job, so a slow disk, a large upload or many small ones delay only their own kind.
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use metadata::configs::BrokerConfigs;
use record::{Offset, TopicId, TopicPartition};
use tier::{Ownership, TierError};
use tokio::sync::oneshot;

use super::Tiering;
use super::disk_usage::DiskUsage;
use super::figures::RequestCounts;
use super::job::{Job, Outcome, SharedUploader};
use super::log_source::LogSource;
use super::plan::{NodeFacts, Work};
use super::policy::Policy;
use super::tiered_replica::{Phase, TieredReplica};
use crate::topic_config::TopicConfigs;

/// A queue runs at least so many jobs at a time, and one of large uploads no more.
const JOBS_PER_QUEUE: usize = 8;
/// The log directories share these limits. Such jobs mostly wait for one request, and leave request slots to the others.
const SMALL_UPLOADS_MAX: usize = 128;
const OTHER_JOBS_MAX: usize = 24;
const LARGE_UPLOAD_BYTES_MIN: u64 = 8 << 20;
/// How often the registry's topic is checked, and whether a node that could not write can do so again.
const URGENT_INTERVAL: Duration = Duration::from_secs(1);
/// One step visits at most so many replicas, and the next follows after a pause.
const REPLICAS_PER_STEP_MAX: usize = 256;
const STEP_PAUSE: Duration = Duration::from_millis(1);
/// The checks that fall due within this time share one step.
const STEP_INTERVAL: Duration = Duration::from_millis(50);
/// After so many task intervals all replicas are visited, since a log can become tiered without a change of metadata.
const REFRESH_INTERVALS: u32 = 10;
/// The check of many replicas is spread over the task interval, and that of a few comes sooner.
const SPREAD_PER_REPLICA: Duration = Duration::from_millis(10);
/// For so many leases deletions wait for a permit. A node that has none does not notice that the store refuses writes.
const PERMIT_WAIT_LEASES: u32 = 4;

/// A log directory, and the kind of the jobs.
type QueueId = (TopicId, JobKind);

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum JobKind {
    /// All uploads may be waiting for the registry's topic, so its jobs never queue behind them.
    Schemas,
    LargeUpload,
    SmallUpload,
    /// It may copy a whole log from another replica.
    SwitchOff,
    Other,
}

impl JobKind {
    fn running_max(self, directories: usize) -> usize {
        match self {
            Self::Schemas | Self::LargeUpload | Self::SwitchOff => JOBS_PER_QUEUE,
            Self::SmallUpload => JOBS_PER_QUEUE.max(SMALL_UPLOADS_MAX / directories),
            Self::Other => JOBS_PER_QUEUE.max(OTHER_JOBS_MAX / directories),
        }
    }
}

#[derive(Default)]
pub(super) struct Schedule {
    pub replicas: BTreeMap<TopicPartition, TieredReplica>,
    pub counts: BTreeMap<Arc<str>, RequestCounts>,
    /// The sum of `counts`, with the topics that have gone.
    pub totals: RequestCounts,
    pub disks: DiskUsage,
    /// The replicas whose role or configs may have changed.
    pub stale: BTreeSet<TopicPartition>,
    pub refresh_all_at: Instant,
    pub is_stopped: bool,
    /// The topics that had objects at the last listing.
    pub stored_topics: BTreeSet<TopicId>,
    checks: BTreeSet<(Instant, TopicPartition)>,
    queues: BTreeMap<QueueId, Queue>,
    /// The static configs from which the policies were resolved.
    defaults: Arc<BrokerConfigs>,
    measure_at: Instant,
    /// Whether the last that the node has learned is that another cluster owns the bucket.
    is_refused: bool,
    /// Whether the node had a permit and a working store at the last step.
    could_write: bool,
    was_outage: bool,
    awaits_permit_since: Option<Instant>,
    started_jobs: u64,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<TopicPartition>,
    running: usize,
}

impl Schedule {
    pub fn check_at(&mut self, name: &TopicPartition, at: Instant) {
        let Some(replica) = self.replicas.get_mut(name) else { return };
        self.checks.remove(&(std::mem::replace(&mut replica.check_at, at), name.clone()));
        self.checks.insert((at, name.clone()));
    }

    /// Ends the backoffs of these replicas, and has them checked at once.
    fn resume(&mut self, now: Instant, is_chosen: &dyn Fn(&TieredReplica) -> bool) {
        let mut names = Vec::new();
        for (name, replica) in self.replicas.iter_mut().filter(|(_, replica)| is_chosen(replica)) {
            replica.next_job_at = replica.next_job_at.min(now);
            names.push(name.clone());
        }
        names.iter().for_each(|name| self.check_at(name, now));
    }

    /// The failures of an outage that has ended must not let records go without their upload.
    fn forget_store_failures(&mut self, now: Instant) {
        let has_failed = |replica: &TieredReplica| matches!(replica.failure, Some(TierError::Store(_)));
        self.replicas.values_mut().filter(|it| has_failed(it)).for_each(|it| it.failures_in_a_row = 0);
        self.resume(now, &has_failed);
    }

    fn remove(&mut self, name: &TopicPartition) {
        let Some(replica) = self.replicas.remove(name) else { return };
        self.checks.remove(&(replica.check_at, name.clone()));
        let next = self.replicas.range(TopicPartition::new(name.topic.clone(), 0)..).next();
        if next.is_none_or(|(next, _)| next.topic != name.topic) {
            self.counts.remove(&name.topic);
        }
    }
}

impl Tiering {
    pub(super) async fn run(self: Arc<Self>) {
        let clock = self.tier.env.clock.clone();
        while let Some(next_at) = self.step(clock.now()) {
            tokio::select! { biased;
                () = self.changed.notified() => {}
                () = clock.sleep_until(next_at) => {}
            }
        }
    }

    /// Returns the time of the next step, or `None` after a stop.
    fn step(self: &Arc<Self>, now: Instant) -> Option<Instant> {
        let schedule = &mut *self.schedule.lock();
        if schedule.is_stopped {
            return None;
        }
        let (node, defaults) = (self.node_facts(schedule), self.replicas.defaults_of_logs());
        if now >= schedule.refresh_all_at || !Arc::ptr_eq(&defaults, &schedule.defaults) {
            schedule.refresh_all_at = now + node.task_interval.saturating_mul(REFRESH_INTERVALS);
            schedule.defaults = defaults;
            schedule.stale.extend(self.replicas.all().iter().map(|partition| partition.name().clone()));
            schedule.stale.extend(schedule.replicas.keys().cloned());
            let image = self.replicas.image();
            self.tier.reader.counters.retain_topics(&|id| image.topics.by_id(id).is_some());
        }
        self.refresh(schedule, &node, now);
        // Nothing may be deleted by a config that has just been replaced.
        if !schedule.stale.is_empty() {
            return Some(now + STEP_PAUSE);
        }
        let can_write = node.has_permit && !node.is_outage;
        if !std::mem::replace(&mut schedule.could_write, can_write) && can_write {
            schedule.resume(now, &|replica| replica.backlog.lag(now).is_some());
        }
        if now >= schedule.measure_at {
            schedule.measure_at = now + node.task_interval;
            schedule.disks.measure(self.replicas.directories(), now);
        }
        for _ in 0..REPLICAS_PER_STEP_MAX {
            let Some((_, name)) = schedule.checks.first().filter(|(at, _)| *at <= now).cloned() else { break };
            schedule.replicas.entry(name.clone()).and_modify(|replica| replica.watch_bucket(&self.tier, &node, now));
            self.check(schedule, &name, &node, now);
        }
        self.start_jobs(schedule, &node, now);
        let next_at = schedule.checks.first().map_or(Instant::NEVER, |(at, _)| *at).min(schedule.refresh_all_at);
        let next_at = if can_write { next_at } else { next_at.min(now + URGENT_INTERVAL) };
        let has_more = next_at <= now || !schedule.stale.is_empty();
        Some(if has_more { now + STEP_PAUSE } else { next_at.max(now + STEP_INTERVAL) })
    }

    /// `RemoteLogManagerTasksAvgIdlePercent`: the share, from 0 to 1, of the possible upload jobs that are not running,
    /// for the busier kind of uploads.
    pub fn upload_idle_ratio(&self) -> f64 {
        let directories = self.replicas.directories().online().count().max(1);
        let schedule = self.schedule.lock();
        let idle_ratio = |kind: JobKind| {
            let possible = kind.running_max(directories) * directories;
            let running: usize = schedule.queues.iter().filter(|(id, _)| id.1 == kind).map(|(_, it)| it.running).sum();
            possible.saturating_sub(running) as f64 / possible as f64
        };
        idle_ratio(JobKind::LargeUpload).min(idle_ratio(JobKind::SmallUpload))
    }

    /// The leader of the registry's topic allows no lag, since the uploads of all brokers wait for it.
    fn facts_for(&self, replica: &TieredReplica, node: &NodeFacts) -> NodeFacts {
        match replica.epoch.is_some() && self.schemas.is_registry_topic(&replica.partition.name().topic) {
            true => {
                NodeFacts { lag_max: Duration::ZERO, task_interval: node.task_interval.min(URGENT_INTERVAL), ..*node }
            }
            false => *node,
        }
    }

    pub(super) fn node_facts(&self, schedule: &mut Schedule) -> NodeFacts {
        let (permit, clock, settings) = (&self.tier.permit, &self.tier.env.clock, self.tier.settings());
        let (ownership, image) = (permit.ownership(), self.replicas.image());
        if !matches!(ownership, Ownership::Unknown(_)) {
            schedule.is_refused = matches!(ownership, Ownership::NotOwner(_));
        }

        let has_permit = matches!(ownership, Ownership::Owner { .. });
        let is_outage = !schedule.is_refused && self.tier.bucket.problem().is_some();
        let now = clock.now();
        if std::mem::replace(&mut schedule.was_outage, is_outage) && !is_outage && !has_permit {
            schedule.forget_store_failures(now);
        }

        let expects_permit = !has_permit && !schedule.is_refused && !is_outage && image.operations.has_owned_bucket();
        schedule.awaits_permit_since = expects_permit.then(|| schedule.awaits_permit_since.unwrap_or(now));
        NodeFacts {
            has_permit,
            awaits_permit: schedule
                .awaits_permit_since
                .is_some_and(|since| now < since + settings.lease * PERMIT_WAIT_LEASES),
            is_outage,
            is_takeover_open: image.is_takeover_open(),
            disk_percent_max: self.replicas.disk_percent_max(&image),
            wall_ms: clock.wall_ms(),
            local_expiry_ms: clock.expiry_ms(),
            remote_expiry_ms: permit.expiry_ms(),
            store_ms: permit.store_time_ms(),
            delete_delay_ms: self.tier.delete_delay_ms(),
            lag_max: settings.lag_max,
            lease: settings.lease,
            // The lag limit could not be kept with fewer checks.
            task_interval: settings.task_interval.min(settings.lag_max / 4).max(STEP_INTERVAL),
        }
    }

    /// Adds, changes or removes some of the stale replicas.
    fn refresh(&self, schedule: &mut Schedule, node: &NodeFacts, now: Instant) {
        let (image, defaults) = (self.replicas.image(), schedule.defaults.clone());
        let mut configs = TopicConfigs::new(&image, self.node_id, &defaults);
        let spread = SPREAD_PER_REPLICA.saturating_mul((schedule.stale.len() + schedule.replicas.len()) as u32);
        let spread_ms = spread.min(node.task_interval).as_millis() as u64;
        for _ in 0..REPLICAS_PER_STEP_MAX {
            let Some(name) = schedule.stale.pop_first() else { return };
            let topic_id = image.topics.by_name(&name.topic).map(|topic| topic.id);
            let partition = self.replicas.partition(&name.topic, name.partition);
            let Some(partition) = partition.filter(|partition| Some(partition.topic_id()) == topic_id) else {
                schedule.remove(&name);
                continue;
            };
            let config = self.replicas.rollback.restrict(partition.topic_id(), configs.of(&name.topic));
            let restore = image.operations.record_restore(partition.topic_id());
            let policy = Policy { restore, ..Policy::of(&name.topic, &config) };
            let epoch = partition.led_epoch();

            let earlier = image.operations.earlier_retention(partition.topic_id());
            let earlier = earlier.filter(|it| node.wall_ms < it.changed_ms.saturating_add(node.delete_delay_ms));
            let recorded_policy = earlier.map(|earlier| policy.before(&earlier));

            // Other records may have taken the offsets of a cached head, while the topic was deleted or not tiered.
            let is_continuous =
                |known: &TieredReplica| Arc::ptr_eq(&known.partition, &partition) && known.policy.wants_tiered_log();
            if policy.wants_tiered_log() && !schedule.replicas.get(&name).is_some_and(is_continuous) {
                self.tier.heads.forget(partition.tier_key());
            }

            match schedule.replicas.get_mut(&name) {
                Some(known) if Arc::ptr_eq(&known.partition, &partition) && known.epoch == epoch => {
                    if known.policy == policy {
                        continue;
                    }
                    known.configure(policy, now);
                }
                // A replica stays known after its configs have changed, since it may still have garbage.
                Some(known) if known.partition.topic_id() == partition.topic_id() => {
                    known.change_role(partition, policy, epoch, now);
                    known.recorded_policy = recorded_policy;
                }
                _ => {
                    schedule.remove(&name);
                    let has_objects = restore.is_some() || schedule.stored_topics.contains(&partition.topic_id());
                    if !policy.may_have_objects && !has_objects && earlier.is_none() && !partition.log().is_tiered() {
                        continue;
                    }

                    let mut replica = TieredReplica::new(partition, policy, epoch);
                    replica.recorded_policy = recorded_policy;
                    schedule.replicas.insert(name.clone(), replica);
                }
            }
            // After a failover, the new leaders must not all read their heads at once.
            let spread_ms = if self.schemas.is_registry_topic(&name.topic) { 0 } else { spread_ms };
            schedule.check_at(&name, now + Duration::from_millis(self.tier.env.rng.next_u64() % (spread_ms + 1)));
        }
    }

    fn start_jobs(self: &Arc<Self>, schedule: &mut Schedule, node: &NodeFacts, now: Instant) {
        let directories = self.replicas.directories().online().count().max(1);
        for (queue_id, queue) in &mut schedule.queues {
            // Nothing is uploaded without a permit, so the reads of heads have the uploads' places.
            let kind = if node.has_permit || queue_id.1 != JobKind::Other { queue_id.1 } else { JobKind::SmallUpload };
            while queue.running < kind.running_max(directories)
                && let Some(name) = queue.waiting.pop_front()
            {
                let replica = schedule.replicas.get_mut(&name).filter(|it| matches!(it.phase, Phase::Queued));
                let Some(replica) = replica else { continue };
                replica.phase = Phase::Idle;
                // The work is decided again, since the wait may have been long.
                let work = replica.check(&self.facts_for(replica, node), now);
                if work == Work::default() {
                    continue;
                }
                replica.backlog.uploading_to = work.uploads_to.unwrap_or_default();
                replica.writing_since_ms = replica.writing_since_ms.or(node.store_ms.filter(|_| !work.reads_head));
                schedule.started_jobs += 1;
                queue.running += 1;
                let (id, (stop, stopped)) = (schedule.started_jobs, oneshot::channel());
                replica.phase = Phase::Running { id, is_upload: work.uploads_to.is_some(), _stop: stop };
                let (mut job, uploader) = (self.job(replica, work), replica.uploader.clone());
                let (tiering, queue_id) = (self.clone(), *queue_id);
                let is_awaited = !queue.waiting.is_empty();
                let task = async move {
                    let resumes_at = tokio::select! { biased;
                        _ = stopped => None,
                        resumes_at = run_or_claim(&mut job, &uploader, is_awaited) => resumes_at,
                    };
                    match resumes_at {
                        Some(at) => tiering.queue_again(queue_id, name, id, at).await,
                        None => tiering.finish(queue_id, &name, id, job.outcome),
                    }
                };
                self.tier.env.spawn.task("tiering job", Box::pin(task));
            }
        }
    }

    pub(super) fn job(&self, replica: &TieredReplica, work: Work) -> Job {
        let TieredReplica { partition, policy, epoch, remote, is_switch_off_fenced, .. } = replica;
        Job {
            tier: self.tier.clone(),
            schemas: self.schemas.clone(),
            source: LogSource::new(self.replicas.clone(), partition.clone(), policy, *epoch),
            policy: *policy,
            work,
            earlier_policy: replica.earlier_policy,
            known_starts: replica.known_starts,
            end_at_change: replica.end_at_change,
            writing_since_ms: replica.writing_since_ms,
            keeps_failing: replica.keeps_failing(),
            outcome: Outcome { remote: *remote, is_switch_off_fenced: *is_switch_off_fenced, ..Outcome::default() },
        }
    }

    fn finish(&self, queue_id: QueueId, name: &TopicPartition, job_id: u64, outcome: Outcome) {
        let (schedule, now) = (&mut *self.schedule.lock(), self.tier.env.clock.now());
        let node = self.node_facts(schedule);
        schedule.queues.entry(queue_id).and_modify(|queue| queue.running -= 1);
        self.changed.notify_one();
        let Some(replica) = schedule.replicas.get_mut(name) else { return };
        if matches!(replica.phase, Phase::Running { id, .. } if id == job_id) {
            schedule.counts.entry(name.topic.clone()).or_default().add(&outcome.counts);
            schedule.totals.add(&outcome.counts);
            if replica.finish(outcome, &self.facts_for(replica, &node), now) {
                let at = replica.next_job_at.min(replica.check_at);
                schedule.check_at(name, at);
            }
        }
    }

    /// Frees a job's place, and puts its replica at the front of the queue at the time `at`.
    async fn queue_again(&self, queue_id: QueueId, name: TopicPartition, job_id: u64, at: Instant) {
        self.schedule.lock().queues.entry(queue_id).and_modify(|queue| queue.running -= 1);
        self.changed.notify_one();
        self.tier.env.clock.sleep_until(at).await;

        let schedule = &mut *self.schedule.lock();
        let Some(replica) = schedule.replicas.get_mut(&name) else { return };
        if matches!(replica.phase, Phase::Running { id, .. } if id == job_id) {
            replica.phase = Phase::Queued;
            schedule.queues.entry(queue_id).or_default().waiting.push_front(name);
            self.changed.notify_one();
        }
    }

    fn check(&self, schedule: &mut Schedule, name: &TopicPartition, node: &NodeFacts, now: Instant) {
        let replica = schedule.replicas.get_mut(name).expect("a replica leaves the checks when it is removed");
        let node = self.facts_for(replica, node);
        let mut next_at = now + node.task_interval;
        if replica.partition.led_epoch() != replica.epoch {
            // A leadership that has waited for a truncation begins without a change of metadata.
            schedule.stale.insert(name.clone());
            return schedule.check_at(name, next_at);
        }

        let work = replica.check(&node, now);
        if work != Work::default() {
            let kind = self.kind_of(replica, &work);
            let waiting = &mut schedule.queues.entry((replica.partition.directory().id(), kind)).or_default().waiting;
            match replica.phase {
                Phase::Idle if now < replica.next_job_at => next_at = next_at.min(replica.next_job_at),
                Phase::Idle => {
                    replica.phase = Phase::Queued;
                    waiting.push_back(name.clone());
                }
                // An upload that has grown while it waited gets the first place that either queue has for it.
                Phase::Queued if kind == JobKind::LargeUpload && !waiting.contains(name) => {
                    waiting.push_back(name.clone())
                }
                Phase::Queued | Phase::Running { .. } => {}
            }
        }
        schedule.check_at(name, next_at);
    }

    fn kind_of(&self, replica: &TieredReplica, work: &Work) -> JobKind {
        let uploaded_end = replica.remote.map_or(Offset::ZERO, |remote| remote.uploaded_end());
        match work.uploads_to {
            _ if self.schemas.is_registry_topic(&replica.partition.name().topic) => JobKind::Schemas,
            _ if work.restores => JobKind::LargeUpload,
            Some(_) if replica.partition.log().size_bytes_from(uploaded_end) < LARGE_UPLOAD_BYTES_MIN => {
                JobKind::SmallUpload
            }
            Some(_) => JobKind::LargeUpload,
            None if work.switches_off => JobKind::SwitchOff,
            None => JobKind::Other,
        }
    }
}

/// After its claim a head may not be written for a second. If others wait for the job's place, a job that needs a claim
/// makes only that, and returns the time at which it can go on.
async fn run_or_claim(job: &mut Job, shared: &SharedUploader, is_awaited: bool) -> Option<Instant> {
    let Work { uploads_to, retains, deletes_garbage, sweeps, empties_head, .. } = job.work;
    if is_awaited && (uploads_to.is_some() || retains || deletes_garbage || sweeps || empties_head) {
        let mut kept = shared.lock().await;
        // The job meets an error again, and handles it.
        if let Ok(uploader) = job.uploader(&mut kept)
            && uploader.writer.head().is_none()
            && Box::pin(uploader.writer.claim()).await.is_ok()
            && uploader.writer.next_write_at() > job.tier.env.clock.now()
        {
            return Some(uploader.writer.next_write_at());
        }
    }
    job.run(shared).await;
    None
}
