//! The bucket takes part in the election of a leaderless partition as one more replica. Before a replica reports its log,
//! it consults the head, and continues from the bucket's records if it lacks some. So the controller needs no rule of its
//! own, and an empty disk cannot restart a partition at offset 0. Heartbeats drive the work, and repeat what has failed.
mod backup_download;
mod head_consultation;
mod head_repair;
mod lost_markers;
mod rules;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use env::Instant;
use env::sync::Mutex;
use metadata::configs::TopicConfig;
use metadata::{Image, Partition as Assignment, Resource};
use protocol::Uuid;
use record::{BrokerId, LeaderEpoch, TopicId};
use tier::format::Purpose;
use tier::{Ownership, Tier};

use self::backup_download::DirectoryDownloads;
use self::head_consultation::Finding;
#[cfg(test)]
pub(crate) use self::head_consultation::compare;
pub(crate) use self::head_repair::require_head;
pub(crate) use self::lost_markers::{LostMarker, find as find_lost_markers};
pub(crate) use self::rules::Report;
use self::rules::{Consultation, Need, Standing, WAIT_MAX};
use crate::topic_config::TopicConfigs;
use crate::{Partition, Replicas};

/// The most partitions that consult the bucket at the same time. Each has at most one chunk in memory.
const WORKERS_MAX: usize = 32;

#[derive(Default)]
pub(crate) struct BucketElections {
    queue: Mutex<Queue>,
    /// Whether the metadata says that the store must have the object `owner`.
    has_owned_bucket: AtomicBool,
    on_reports: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

#[derive(Default)]
struct Queue {
    partitions: VecDeque<(Arc<Partition>, Purpose)>,
    workers: usize,
    succeeded_at: Instant,
    has_new_reports: bool,
    /// By the id of a log directory.
    downloads: BTreeMap<TopicId, Arc<DirectoryDownloads>>,
}

/// The state of a replica that has been without a leader.
#[derive(Default)]
pub(crate) struct ElectionState {
    consultation: Consultation,
    /// The replica appends these when it becomes the leader, before any other batch.
    pub markers: Vec<LostMarker>,
    /// The leader epoch in which the replica has last completed the download of its backup, and that of the election
    /// which follows.
    pub download_epochs: Option<(LeaderEpoch, LeaderEpoch)>,
}

impl Replicas {
    /// Sets the function that is called when withheld log reports can be sent.
    pub fn on_reports(&self, send: Box<dyn Fn() + Send + Sync>) {
        drop(self.bucket_elections.on_reports.set(send));
    }

    pub(crate) fn purpose_of(&self, topic: &str, config: &TopicConfig) -> Option<Purpose> {
        self.tier().and_then(|_| bucket_purpose(topic, config))
    }

    /// Decides what a heartbeat says about a replica of a leaderless partition, and starts its consultation if need be.
    pub(crate) fn report_after_bucket(
        &self,
        image: &Image,
        configs: &mut TopicConfigs<'_>,
        topic: &Arc<str>,
        assignment: &Assignment,
        replica: Option<&Arc<Partition>>,
    ) -> Report {
        let (node, _) = self.node_and_epoch();
        let Some(tier) = self.tier() else {
            let is_blind = is_uploaded(image, topic) && !eligible_runs(image, assignment, node);
            return if is_blind { Report::Unknown } else { Report::Log };
        };
        let config = configs.of(topic);
        let Some(purpose) = self.purpose_of(topic, config) else { return Report::Log };
        let Some(replica) = replica.filter(|replica| !replica.is_offline()) else { return Report::Unknown };
        let (is_listed, log) = (is_listed(assignment, node), replica.log());
        let is_proven = is_listed && replica.was_in_isr();
        let directory = Uuid(replica.directory().id().0);
        let is_older_copy = image.brokers.find(node).is_some_and(|it| it.older_copies.0.contains(&directory));
        let ends = log.ends();
        let is_unfinished_copy = log.is_unfinished_copy() || log.copy_epoch().is_some();
        let standing = Standing {
            purpose,
            eligible_runs: is_proven || eligible_runs(image, assignment, node),
            is_listed,
            is_proven,
            has_committed: log.high_watermark_learned() > ends.log_start,
            is_behind: is_older_copy || is_unfinished_copy,
            has_group_offsets: metadata::is_internal(topic) && ends.log_start < ends.log_end && !is_unfinished_copy,
            is_copy_disabled: config.remote.is_some_and(|remote| remote.is_copy_disabled),
        };
        // Where no disk can be trusted, the limit is for a store that does not respond, and not for a long queue.
        let is_patient = !standing.eligible_runs || matches!(tier.permit.ownership(), Ownership::NotOwner(_));
        let progress_at = if is_patient { self.bucket_elections.queue.lock().succeeded_at } else { Instant::default() };
        // No leader writes to the bucket while a takeover is open, or before the cluster has its first token.
        let has_writers = image.operations.has_bucket() && !image.is_takeover_open();
        let need_max = if has_writers { Need::Claim } else { Need::Read };
        let copy_disable = image.configs.value(&Resource::Topic(topic.clone()), "remote.log.copy.disable");
        let is_impatient =
            purpose == Purpose::Backup && copy_disable.is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
        let (epoch, now) = (assignment.leader_epoch, tier.env.clock.now());
        let (report, is_due) = replica.with_election(|ElectionState { consultation, .. }| {
            if consultation.epoch != Some(epoch) {
                let Consultation { is_queued, is_resetting, .. } = *consultation;
                *consultation =
                    Consultation { epoch: Some(epoch), since: now, is_queued, is_resetting, ..Consultation::default() };
            }
            let is_behind = standing.is_behind || consultation.is_behind;
            // A backup that can be read is downloaded in spite of that config, which may have been left over.
            let need_max = if is_impatient && !consultation.is_behind { Need::Read } else { need_max };
            let need = Standing { is_behind, ..standing }.need().min(need_max);
            let report = consultation.report(need, progress_at, now);
            (report, report != Report::Log && !std::mem::replace(&mut consultation.is_queued, true))
        });
        if is_due {
            self.bucket_elections.has_owned_bucket.store(image.operations.has_owned_bucket(), Ordering::Relaxed);
            self.bucket_elections.enqueue(tier, replica, purpose);
        }
        report
    }

    /// Returns the health notice about elections that have waited long for the bucket.
    pub fn bucket_election_notice(&self) -> Option<String> {
        let (image, (node, _)) = (self.image(), self.node_and_epoch());
        let mut waiting = image.topics.leaderless().filter_map(|id| {
            let (topic, assignment) = (&image.topics.by_id(id.0)?.name, image.topics.partition(id)?);
            let reason = match self.tier() {
                Some(tier) => self.partition(topic, id.1)?.with_election(|ElectionState { consultation, .. }| {
                    let is_late = consultation.since + WAIT_MAX <= tier.env.clock.now();
                    let waits = consultation.epoch == Some(assignment.leader_epoch) && consultation.is_waiting();
                    (waits && is_late).then(|| consultation.problem.clone().unwrap_or_else(|| UNDER_WAY.to_owned()))
                }),
                None => (assignment.replicas.contains(&node) && is_uploaded(&image, topic)).then(|| NO_URL.to_owned()),
            };
            Some((topic, id.1, reason?))
        });
        let (topic, index, reason) = waiting.next()?;
        let others = match waiting.count() {
            0 => String::new(),
            count => format!(" and {count} more partitions"),
        };
        Some(format!(
            "the election of {topic}-{index}{others} waits for the bucket, which may have records that the running \
             replicas lack. {reason} To elect without those records, set remote.log.copy.disable=true \
             local.retention.ms=-2 local.retention.bytes=-2 on the topic, which deletes nothing"
        ))
    }
}

const NO_URL: &str = "This broker has no ottla.tier.url.";
const UNDER_WAY: &str = "This broker is reading from it.";

impl BucketElections {
    fn enqueue(self: &Arc<Self>, tier: &Arc<Tier>, replica: &Arc<Partition>, purpose: Purpose) {
        let mut queue = self.queue.lock();
        queue.partitions.push_back((replica.clone(), purpose));
        if queue.workers < WORKERS_MAX {
            queue.workers += 1;
            drop(queue);
            tier.env.spawn.task("bucket election", Box::pin(self.clone().work(tier.clone())));
        }
    }

    async fn work(self: Arc<Self>, tier: Arc<Tier>) {
        while let Some((replica, purpose)) = self.next() {
            let wanted = replica.with_election(|ElectionState { consultation, .. }| {
                consultation.is_queued = consultation.is_waiting();
                consultation.is_queued.then_some((consultation.epoch?, consultation.need))
            });
            let Some((epoch, need)) = wanted else { continue };
            let directory = replica.directory().id();
            let downloads = self.queue.lock().downloads.entry(directory).or_default().clone();
            let has_owned = self.has_owned_bucket.load(Ordering::Relaxed);
            let consultation = head_consultation::consult(&tier, &replica, purpose, epoch, need, has_owned, &downloads);
            let outcome = Box::pin(consultation).await;
            tracing::debug!(partition = %replica.name(), epoch = epoch.0, ?need, ?outcome, "consulted the bucket");
            if outcome.is_ok() {
                let mut queue = self.queue.lock();
                (queue.succeeded_at, queue.has_new_reports) = (tier.env.clock.now(), true);
            }
            replica.with_election(|ElectionState { consultation, .. }| {
                (consultation.is_queued, consultation.is_resetting) = (false, false);
                match outcome {
                    _ if consultation.epoch != Some(epoch) => {}
                    Ok(finding) => {
                        (consultation.done, consultation.problem) = (need, None);
                        consultation.is_behind = finding == Finding::Behind;
                    }
                    Err(error) if error.is_lost_object() => {
                        let topic = &replica.name().topic;
                        let remedy =
                            format!("Continue with all that is intact by `ottla tier resolve {topic} --rebuild-head`.");
                        consultation.problem = Some(format!("{error} {remedy}"));
                    }
                    Err(error) => consultation.problem = Some(error.to_string()),
                }
            });
        }
    }

    /// A worker that gets nothing must end. The last one has the reports sent.
    fn next(&self) -> Option<(Arc<Partition>, Purpose)> {
        let mut queue = self.queue.lock();
        let next = queue.partitions.pop_front();
        queue.workers -= usize::from(next.is_none());
        let sends = queue.workers == 0 && std::mem::take(&mut queue.has_new_reports);
        drop(queue);
        if let Some(send) = self.on_reports.get().filter(|_| sends) {
            send();
        }
        next
    }
}

/// Why a cluster with a bucket uploads this topic, if it does.
pub fn bucket_purpose(topic: &str, config: &TopicConfig) -> Option<Purpose> {
    match topic {
        _ if config.remote.is_some() => Some(Purpose::Tiered),
        // A restore begins without transactions, so their state has no backup.
        metadata::TRANSACTION_STATE_TOPIC => None,
        _ => config.is_backed_up.then_some(Purpose::Backup),
    }
}

/// Whether the brokers that have a store upload this topic as a tiered one.
fn is_uploaded(image: &Image, topic: &Arc<str>) -> bool {
    image.operations.has_bucket()
        && image.configs.of(&Resource::Topic(topic.clone())).is_some_and(metadata::configs::is_copied)
}

fn is_listed(assignment: &Assignment, broker: BrokerId) -> bool {
    if assignment.isr.is_empty() { &assignment.elr } else { &assignment.isr }.contains(&broker)
}

/// Whether the controller has a replica that it can trust. This broker counts even while it is still fenced.
fn eligible_runs(image: &Image, assignment: &Assignment, node: BrokerId) -> bool {
    let brokers = assignment.replicas.iter().filter_map(|replica| image.brokers.find(*replica));
    brokers.filter(|broker| broker.is_active() || broker.id == node).any(|broker| {
        let is_in_place = assignment.directory_of(broker.id).is_some_and(|it| broker.has_online_directory(it));
        is_listed(assignment, broker.id) && is_in_place && !broker.has_lost_records
    })
}
