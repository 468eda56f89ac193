//! Ends a conflict between a leader's log and the bucket, as an operator has decided. The losing records are set aside.
//! It also has a lost head rebuilt.
use std::sync::Arc;

use private_api::tier::Keep;
use record::{Offset, TopicPartition};
use tier::format::{Head, Purpose};
use tier::{RebuiltHead, TierError, Uploader};
use tokio::sync::oneshot;

use super::Tiering;
use super::job::{Job, SharedUploader};
use super::plan::Work;
use crate::Partition;
use crate::bucket_election::find_lost_markers;

const INTACT: &str = "The head is intact.";

/// Each text is a sentence for the operator.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ResolveError {
    /// The attempt may be repeated.
    Failed(String),
    NotLeader,
    Refused(String),
}

impl From<TierError> for ResolveError {
    fn from(error: TierError) -> Self {
        match error {
            TierError::NoPermit(reason) => Self::Refused(reason),
            error => Self::Failed(error.to_string()),
        }
    }
}

impl Tiering {
    /// Returns a sentence that says what was done. The work goes on if the future is dropped.
    pub async fn resolve(self: &Arc<Self>, topic: &str, index: i32, keep: Keep) -> Result<String, ResolveError> {
        let (name, (sender, result)) = (TopicPartition::new(topic, index), oneshot::channel());
        let partition = self.replicas.partition(topic, index).ok_or(ResolveError::NotLeader)?;
        if !partition.is_leader() {
            return if keep == Keep::Objects {
                self.salvage_head(partition).await
            } else {
                Err(ResolveError::NotLeader)
            };
        }

        let ((mut job, uploader), tiering) = (self.conflicting_job(&name, keep)?, self.clone());
        let task = async move {
            let result = Box::pin(tiering.end_conflict(&mut job, &uploader, keep)).await;
            if let Some(done) = result.as_ref().ok().filter(|done| *done != INTACT) {
                tracing::warn!(partition = %name, "an operator has run `ottla tier resolve`. {done}");
                tiering.forget_conflict(&name);
            }
            drop(sender.send(result));
        };
        self.tier.env.spawn.task("resolve tier conflict", Box::pin(task));
        result.await.unwrap_or(Err(ResolveError::NotLeader))
    }

    async fn salvage_head(self: &Arc<Self>, partition: Arc<Partition>) -> Result<String, ResolveError> {
        let uploader = self.schedule.lock().replicas.get(partition.name()).map(|replica| replica.uploader.clone());
        let (uploader, tiering) = (uploader.ok_or(ResolveError::NotLeader)?, self.clone());
        let (sender, result) = oneshot::channel();
        let task = async move {
            // A command that is repeated after its timeout waits for the first one.
            let _turn = uploader.lock().await;
            drop(sender.send(tiering.replicas.salvage_head(&tiering.tier, &partition).await));
        };
        self.tier.env.spawn.task("rebuild tier head", Box::pin(task));
        result.await.unwrap_or(Ok(None))?.ok_or(ResolveError::NotLeader)
    }

    fn conflicting_job(&self, name: &TopicPartition, keep: Keep) -> Result<(Job, SharedUploader), ResolveError> {
        let schedule = self.schedule.lock();
        let replica = schedule.replicas.get(name).filter(|it| it.epoch.is_some());
        // A leader that has no work does not read its head, and so may not know of damage that readers have found.
        let replica =
            replica.filter(|it| it.conflict.is_some() || keep == Keep::Objects).ok_or_else(|| no_conflict(name))?;
        Ok((self.job(replica, Work::default()), replica.uploader.clone()))
    }

    pub(super) fn forget_conflict(&self, name: &TopicPartition) {
        let mut schedule = self.schedule.lock();
        if let Some(replica) = schedule.replicas.get_mut(name) {
            (replica.conflict, replica.backlog) = Default::default();
            replica.start_over();
        }
        schedule.check_at(name, self.tier.env.clock.now());
        self.changed.notify_one();
    }

    async fn end_conflict(&self, job: &mut Job, shared: &SharedUploader, keep: Keep) -> Result<String, ResolveError> {
        let mut kept = shared.lock().await;
        let uploader = job.uploader(&mut kept)?;
        if keep == Keep::Objects {
            return Box::pin(rebuild_head(job, uploader)).await;
        }
        match Box::pin(uploader.check(&job.source)).await {
            Err(TierError::Conflict(_)) => {}
            Err(error) => return Err(error.into()),
            Ok(_) => return Err(no_conflict(job.source.partition.name())),
        }
        if keep == Keep::Bucket {
            let head = Box::pin(uploader.writer.claim()).await?;
            return Box::pin(self.keep_bucket(job, &head)).await;
        }
        Box::pin(job.complete_from_replicas()).await?;
        let head = Box::pin(uploader.keep_log(&job.source)).await?;
        job.adopt_start(&head)?;
        let (start, end) = (head.log_start.0, head.tiered_end.0);
        Ok(format!(
            "The log starts at offset {start}, and uploads resume at offset {end}. The records that only the bucket had \
             stay there for the delete delay."
        ))
    }

    /// The log restarts within its leader epoch. A follower could not tell that its records are of the losing history.
    async fn keep_bucket(&self, job: &Job, head: &Head) -> Result<String, ResolveError> {
        let (partition, refuse) = (&job.source.partition, |reason: String| Err(ResolveError::Refused(reason)));
        let (name, leadership) = (partition.name(), self.replicas.leadership(partition));
        let leadership = leadership.filter(|it| Some(it.assignment.leader_epoch) == job.source.epoch);
        let leadership = leadership.ok_or(ResolveError::NotLeader)?;
        if head.purpose == Purpose::Backup {
            let remedy = match metadata::is_internal(&name.topic) {
                true => "Newer offsets could also make consumers skip records, so keep the log.",
                false => {
                    "If nothing was written since the log fell behind, stop all its brokers and start them again. \
                     Otherwise read the backup in a drill of `ottla cluster restore --read-only`, produce again what \
                     is missing, and keep the log."
                }
            };
            return refuse(format!("A running leader cannot download the backup of {name}. {remedy}"));
        }
        if head.purpose != Purpose::Tiered || head.last_batch.is_none() {
            return refuse(format!("The bucket has no records of {name}. Check ottla.tier.url, or keep the log."));
        }
        if leadership.assignment.replicas.len() > 1 {
            let all: Vec<String> = leadership.assignment.replicas.iter().map(ToString::to_string).collect();
            let command = format!("ottla partition move {} -p {} --to", name.topic, name.partition);
            return refuse(format!(
                "The followers of {name} have the log's records too. Run `{command} {} --force`, repeat this command, \
                 and then run `{command} {}`. The followers will copy no remote records.",
                self.node_id,
                all.join(",")
            ));
        }
        // A former replica deletes its log only when it runs. If it were assigned again before that, it would keep it.
        let fenced = self.replicas.image().brokers.iter().find(|broker| broker.fenced).map(|broker| broker.id);
        if let Some(broker) = fenced {
            return refuse(format!(
                "Broker {broker} is not running, and may still have the records of {name} that would be set aside. \
                 Start it, or unregister it if it is gone for good, and repeat this command."
            ));
        }
        let ours = leadership.assignment.leader_epoch;
        if let Some(theirs) = head.epochs.latest().map(|latest| latest.epoch).filter(|theirs| *theirs > ours) {
            return refuse(format!(
                "The bucket has records of leader epoch {theirs}, and {name} is only in epoch {ours}. Each election \
                 raises the epoch, also that after a restart of the broker. Repeat this command then, or keep the log."
            ));
        }
        let state = self.tier.state_at_tiered_end(partition.tier_key(), head).await?;
        let reset = partition.restart_as_sole_leader(leadership, state).await.ok_or(ResolveError::NotLeader)?;
        reset.map_err(|error| ResolveError::Failed(format!("The log cannot be set aside: {error}.")))?;
        let markers = find_lost_markers(&self.tier, partition, head, true).await;
        if let Err(error) = markers.and_then(|markers| partition.append_lost_markers(ours, &markers)) {
            return Err(ResolveError::Failed(format!(
                "The log now continues the bucket's records, but transactions may be left open. {error} Find them with \
                 `ottla cluster health`."
            )));
        }
        Ok(format!(
            "The log continues at offset {}. Its former records are set aside in {}.",
            head.tiered_end.0,
            partition.directory().path().display()
        ))
    }
}

async fn rebuild_head(job: &mut Job, uploader: &mut Uploader) -> Result<String, ResolveError> {
    let rebuilt = uploader.rebuild_head(&job.source).await.map_err(|error| match error {
        TierError::Source(reason) => ResolveError::Refused(format!("The head is not rebuilt. {reason}")),
        error => error.into(),
    });
    let Some(RebuiltHead { mut head, damaged_copy }) = rebuilt? else { return Ok(INTACT.to_owned()) };

    // Only the lost head said that a link has discarded the last objects.
    let log = job.source.log()?.clone();
    if head.last_batch.is_some_and(|last| log.truncation_missed_by(last.epoch, last.end).is_some()) {
        head = Box::pin(uploader.discard_tail(&job.source)).await?;
    }

    let mut done = match head.entries.is_empty() {
        true => "The new head is empty, and the log is uploaded again.".to_owned(),
        false => format!("The new head has the offsets {} to {}.", head.log_start, head.tiered_end.0 - 1),
    };
    if head.entries.is_empty() && job.source.purpose == Purpose::Backup {
        // That upload also finds the trimmed records again.
        Box::pin(job.upload(uploader, Offset::ZERO)).await?;
    }
    done.extend(damaged_copy.map(|key| format!(" The damaged one is kept as {key}.")));
    if let Err(conflict @ TierError::Conflict(_)) = Box::pin(uploader.check(&job.source)).await {
        done = format!("{done} {conflict}");
    }
    Ok(done)
}

fn no_conflict(name: &TopicPartition) -> ResolveError {
    ResolveError::Refused(format!("The leader of {name} has no conflict with the bucket."))
}
