//! Handles the operations on a deleted or stray topic. It checks them against the bucket, and the controller then checks
//! them against the newest metadata.
use std::collections::BTreeMap;
use std::sync::Arc;

use controller::{DeletionStep, TopicRestore};
use metadata::Image;
use metadata::kept_topics::KeptTopic;
use private_api::admin_messages::{Preview, Response};
use private_api::deleted_topics::{DeletedState, DeletedTopic, Omissions, TopicOperation};
use protocol::ErrorCode;
use record::TopicId;

use super::contents::{Contents, Depth};
use super::listing::STORE_WAIT_MAX;
use crate::bucket_owner::BucketOwner;
use crate::drill;

/// The most partitions whose damage a plan describes.
const DAMAGED_MAX: usize = 100;

enum Failure {
    Controller(ErrorCode),
    NotNow(String),
    Refused(String),
}

impl From<ErrorCode> for Failure {
    fn from(error: ErrorCode) -> Self {
        Self::Controller(error)
    }
}

/// The warnings of an accepted operation.
type Verdict = Result<Vec<String>, Failure>;

impl BucketOwner {
    pub(crate) async fn operate_on_topic(&self, operation: TopicOperation, runs: bool) -> Result<Response, ErrorCode> {
        let controller = &self.access.controller;
        let is_drill = drill::is_drill(&controller.image().operations.bucket_ownership());
        let verdict = match (controller.check_topic_restores().await?, operation) {
            (Err(hold), _) => Err(Failure::Refused(hold)),
            (_, TopicOperation::Purge { .. } | TopicOperation::RestoreRecords { .. }) if is_drill => {
                Err(Failure::Refused(drill::READS_ONLY.to_owned()))
            }
            (_, TopicOperation::Purge { id, topic }) => self.begin_purge(&id, &topic, runs).await,
            (_, TopicOperation::RestoreRecords { topic, name, configs, selection }) => {
                let copy = name.map(|name| (name, configs));
                controller.begin_record_restore(topic, copy, selection, runs).await?.map_err(Failure::Refused)
            }
            (_, TopicOperation::EndRestore { topic }) => {
                controller.end_record_restore(topic, runs).await?.map_err(Failure::Refused)
            }
            (_, TopicOperation::Restore { id, topic, name, configs, omissions }) => {
                self.restore((&id, &topic), name, configs, omissions, runs).await
            }
        };

        match verdict {
            Ok(warnings) => Ok(Response::Accepted(Preview { warnings, ..Preview::default() })),
            Err(Failure::Controller(error)) => Err(error),
            Err(Failure::NotNow(reason)) => Ok(Response::Refused { reasons: vec![reason], is_retriable: true }),
            Err(Failure::Refused(reason)) => Ok(Response::Refused { reasons: vec![reason], is_retriable: false }),
        }
    }

    async fn restore(
        &self,
        (id, old_name): (&str, &str),
        name: String,
        configs: BTreeMap<String, String>,
        Omissions { skips_tail, stops_at_gap }: Omissions,
        runs: bool,
    ) -> Verdict {
        let (image, id) = (self.access.controller.image(), parse_id(id)?);
        if image.topics.by_id(id).is_some_and(|it| *it.name == name) && image.operations.restored_topic(id).is_some() {
            return Ok(Vec::new());
        }
        let kept = image.operations.kept_topic(id);
        let depth = Depth::Objects { is_tiered: was_tiered(kept.as_ref(), &configs), stops_at_gap };
        let (topic, contents) = self.find(&image, id, old_name, depth).await?;

        let note = topic.note.unwrap_or_default();
        let mut warnings = Vec::new();
        match topic.state {
            DeletedState::Purging => {
                return Err(Failure::Refused("The topic is purged, and cannot return.".to_owned()));
            }
            DeletedState::Abandoned => {
                return Err(Failure::Refused(format!(
                    "The copy was given up before it was complete. Restore its source again with `--as {name}`. `ottla tier \
                     purge {old_name} --id {id}` deletes this one."
                )));
            }
            DeletedState::Copying if runs => return Err(Failure::NotNow(note)),
            DeletedState::UploadingTail | DeletedState::TailMissing if skips_tail => {
                warnings.push(format!("{note} The topic returns without them, and new records get their offsets."));
            }
            DeletedState::UploadingTail | DeletedState::TailMissing if runs => {
                return Err(Failure::NotNow(format!("{note} `--skip-tail` restores the topic without them.")));
            }
            _ if kept.is_none() && contents.name.is_none() && !contents.has_offsets() => {
                return Err(Failure::Refused("The bucket has no readable object of the topic.".to_owned()));
            }
            _ if contents.records.is_tiered.is_none() && contents.has_offsets() => {
                let text = "No head says whether the topic was tiered or compacted. Say it with `--config \
                            remote.storage.enable=true` or `--config cleanup.policy=compact`.";
                return Err(Failure::Refused(text.to_owned()));
            }
            _ => {}
        }

        match &kept {
            None => warnings.push(format!(
                "Only the uploaded records return, without the groups' offsets. The partition count of {} is that of \
                 the bucket, which may lack partitions without uploads.",
                topic.partitions
            )),
            Some(kept) if !kept.is_uploaded => warnings.push(
                "The topic's uploads were off, so it lacks what only the disks had, and the groups' offsets."
                    .to_owned(),
            ),
            Some(kept) if kept.config().remote.is_some_and(|it| it.is_copy_disabled) => {
                warnings.push("The topic's uploads were off, so it lacks what only the disks had.".to_owned());
            }
            Some(_) => {}
        }
        if contents.has_undoable_change {
            warnings.push(format!(
                "A trim or a config had discarded records before the deletion. Unless they have returned, they need a second `ottla topic restore {name}`."
            ));
        }
        warnings.extend(contents.damage.iter().take(DAMAGED_MAX).cloned());
        if contents.damage.len() > DAMAGED_MAX {
            warnings.push(format!("{} more partitions lack something.", contents.damage.len() - DAMAGED_MAX));
        }
        if contents.salvages.iter().any(|salvage| salvage.whole_end() < salvage.offsets.end) {
            warnings.push(
                "If transactions must be whole, add --stop-at-gap. Each partition then ends before its first gap."
                    .to_owned(),
            );
        }

        let controller = &self.access.controller;
        let mut restore = TopicRestore { id, name, configs, kept, stored: contents.records.clone() };
        if runs && !contents.salvages.is_empty() {
            // A restore that the controller refuses must not change the bucket.
            controller.restore_topic(restore.clone(), false).await?.map_err(Failure::Refused)?;
            self.content_reads
                .repair(&self.access, (id, old_name.to_owned()), restore.kept.as_ref(), depth, contents)
                .map_err(|reason| Failure::NotNow(format!("The topic needs new heads in the bucket. {reason}")))?;
            restore.stored = self.find(&image, id, old_name, depth).await?.1.records.clone();
        }

        warnings.extend(controller.restore_topic(restore, runs).await?.map_err(Failure::Refused)?);
        if runs {
            tracing::info!(topic = old_name, topic_id = %id, "an operator has restored a deleted topic");
            self.forget_stray(id);
        }
        Ok(warnings)
    }

    async fn begin_purge(&self, id: &str, name: &str, runs: bool) -> Verdict {
        let (image, id) = (self.access.controller.image(), parse_id(id)?);
        if let Some(loss) = image.operations.bucket_ownership().loss {
            return Err(Failure::Refused(loss.to_string()));
        }
        // A copy of a cluster must not decide on a purge that a later claim would carry out.
        self.access.tier.permit.generation().map_err(Failure::NotNow)?;
        self.find(&image, id, name, Depth::Heads).await?;
        if !runs {
            return Ok(Vec::new());
        }

        let to = Some(metadata::tier::DeletedTopic::purging(id, name));
        let step = DeletionStep { id, from: image.operations.deleted_topic(id), to };
        if !self.access.controller.commit_deletion_steps(vec![step]).await? {
            return Err(Failure::NotNow("The topic has changed meanwhile.".to_owned()));
        }
        tracing::warn!(topic = name, topic_id = %id, "an operator has purged a topic");
        self.forget_stray(id);
        self.purge_wanted.notify_one();
        Ok(Vec::new())
    }

    /// Fails unless the id is that of a deleted or stray topic with this name, on which the request was authorized.
    async fn find(
        &self,
        image: &Image,
        id: TopicId,
        name: &str,
        depth: Depth,
    ) -> Result<(DeletedTopic, Arc<Contents>), Failure> {
        metadata::check_topic_name(name).map_err(Failure::Refused)?;
        if image.topics.by_id(id).is_some() {
            return Err(Failure::Refused(format!("The topic with the id {id} is not deleted.")));
        }

        let (topic, contents) = self.describe(image, id, depth, true, self.access.now() + STORE_WAIT_MAX).await;
        let Some(contents) = contents else { return Err(Failure::NotNow(topic.note.unwrap_or_default())) };
        let is_nameless = topic.topic.is_empty() && contents.size_bytes > 0;
        match topic.topic == name || is_nameless {
            true => Ok((topic, contents)),
            false => Err(Failure::Refused(format!("No deleted topic {name} has the id {id}. {SEE_LIST}"))),
        }
    }

    fn forget_stray(&self, id: TopicId) {
        if let Some((count, listed)) = &mut self.term.lock().strays {
            *count -= listed.extract_if(.., |stray| stray.id == id.to_string()).count();
        }
    }
}

/// Whether the topic was tiered or compacted, by the metadata or else by the operator's configs.
fn was_tiered(kept: Option<&KeptTopic>, configs: &BTreeMap<String, String>) -> Option<bool> {
    let has = |key: &str, text: &str| configs.get(key).is_some_and(|value| value.contains(text));
    match kept.filter(|kept| kept.is_uploaded) {
        Some(kept) => Some(kept.config().remote.is_some()),
        None if has("remote.storage.enable", "true") => Some(true),
        None => has("cleanup.policy", "compact").then_some(false),
    }
}

const SEE_LIST: &str = "`ottla topic restore` lists the ids.";

fn parse_id(id: &str) -> Result<TopicId, Failure> {
    id.parse().map_err(|_| Failure::Refused(format!("{id:.50} is not a topic id. {SEE_LIST}")))
}
