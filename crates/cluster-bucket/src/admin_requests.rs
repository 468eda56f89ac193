//! Handles the active controller's part of `ottla tier status` and `ottla tier claim`. The status comes from memory.
use std::sync::Arc;
use std::time::Duration;

use controller::{BucketAdmin, BucketView};
use env::BoxFuture;
use metadata::inherited_configs::refusal_under_strimzi;
use metadata::tier::OwnershipLoss;
use private_api::admin_messages::{Operation, Preview, Request, Response};
use private_api::bucket_status::{BucketStatus, TOPICS_MAX, WaitingTopic};
use protocol::ErrorCode;

use crate::bucket_owner::BucketOwner;
use crate::claim_preview::{differences, inheritance};
use crate::drill;
use crate::lost_metadata::with_deleted_topics;
use crate::metadata_backup::BackupError;
use crate::owner_object::FoundOwner;
use crate::ownership::{Step, WAITS_FOR_COPIES};
use crate::restore::backups::{Backups, FoundBackup};

/// The longest wait for the store in each of the three stages of a request, which must end before the client's timeout.
const STORE_WAIT_MAX: Duration = Duration::from_secs(8);
const CLAIM_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl BucketAdmin for BucketOwner {
    fn handle(self: Arc<Self>, request: Request) -> BoxFuture<Result<Response, ErrorCode>> {
        Box::pin(async move {
            let view = self.access.controller.bucket_view().await?;
            match request {
                Request::BucketStatus => Ok(Response::Bucket(Box::new(self.status(view)))),
                Request::DeletedTopics { topic, id } => {
                    self.list_deleted(topic.as_deref(), id.as_deref()).await.map(Response::DeletedTopics)
                }
                Request::Preview(Operation::Topic(operation)) => self.operate_on_topic(operation, false).await,
                Request::Run(Operation::Topic(operation)) => self.operate_on_topic(operation, true).await,
                request => self.claim(view, matches!(request, Request::Run(_))).await,
            }
        })
    }
}

impl BucketOwner {
    fn status(&self, view: BucketView) -> BucketStatus {
        let (image, delay_ms) = (self.access.controller.image(), self.delete_delay_ms());
        let waiting = || image.operations.deleted_topics().filter(|topic| !topic.is_purging());
        let deleted = waiting().take(TOPICS_MAX).map(|topic| WaitingTopic {
            id: topic.id.to_string(),
            name: topic.name,
            due_ms: topic.since_ms.map(|since_ms| since_ms.saturating_add(delay_ms)),
        });
        let (loss, problems) = (view.ownership.loss, self.problems());
        let is_owner = self.is_owner() && loss.is_none() && view.hold.is_none();
        let is_drill = drill::is_drill(&view.ownership);
        let term = self.term.lock();
        let waits = match term.outcome {
            Some((Step::Wait, _)) => WAITS_FOR_COPIES,
            _ => "The controller has not confirmed its token in the bucket.",
        };
        let backups = term.found.iter().flat_map(|found| &found.owner).flat_map(|owner| &owner.backups);
        BucketStatus {
            url: Some(self.url.clone()),
            is_owner,
            needs_claim: loss.is_some() && !is_drill,
            is_drill,
            reason: loss
                .map(|loss| drill::describe_loss(&view.ownership, loss))
                .or(view.hold)
                .or((!is_owner).then(|| waits.to_owned())),
            generation: view.ownership.confirmed.map(|token| token.generation),
            token_written_ms: term.found.as_ref().map(|found| found.modified_ms),
            backups_ms: backups.map(|backup| backup.written_ms).collect(),
            has_backup_key: self.backup_key.is_some(),
            problems,
            strays: term.strays.as_ref().map(|(_, listed)| listed.clone()),
            stray_count: term.strays.as_ref().map_or(0, |(count, _)| *count as u64),
            deleted_topics: deleted.collect(),
            deleted_topic_count: waiting().count() as u64,
        }
    }

    async fn claim(&self, view: BucketView, runs: bool) -> Result<Response, ErrorCode> {
        let access = &self.access;
        let refused = |reason: String, is_retriable| Ok(Response::Refused { reasons: vec![reason], is_retriable });
        let accepted = |warnings| Ok(Response::Accepted(Preview { warnings, ..Preview::default() }));
        if let Some(hold) = view.hold {
            return refused(hold, false);
        }
        if drill::is_drill(&view.ownership) {
            let remedy = "To take the bucket, restore the cluster again without that flag.";
            return refused(format!("{} {remedy}", drill::READS_ONLY), false);
        }

        let (found, read) = match access.within(STORE_WAIT_MAX, access.read_owner()).await {
            Some(Ok(read)) => read,
            Some(Err(error)) => return refused(format!("The owner of {} cannot be read. {error}", self.url), true),
            None => return refused(format!("The object store of {} does not respond.", self.url), true),
        };
        // The controller may have replaced its token during the read.
        let state = access.controller.bucket_view().await?.ownership;
        let is_own = read.token.is_ok_and(|token| state.knows(token) || view.ownership.knows(token));
        if is_own && self.is_owner() {
            return accepted(if runs { Vec::new() } else { vec!["This cluster owns the bucket already.".to_owned()] });
        }

        let (theirs, last) = match access.within(STORE_WAIT_MAX, Box::pin(self.last_backup())).await {
            Some(Ok(last)) => last,
            Some(Err(reason)) => return refused(reason, true),
            None => {
                return refused(format!("The last metadata backup in {} could not be read in time.", self.url), true);
            }
        };
        if let Some(last) = last.as_ref().ok().filter(|_| access.is_under_strimzi)
            && let Some(reason) =
                refusal_under_strimzi(&inheritance(&last.backup.image, &access.controller.image()).configs)
        {
            return refused(reason, false);
        }
        if !runs {
            let mut warnings = vec![self.describe_owner(found, is_own)];
            match last {
                Ok(last) => warnings
                    .extend(last.loss.into_iter().chain(differences(&last.backup.image, &access.controller.image()))),
                Err(reason) => warnings.push(format!("{reason} So this cluster's own retention applies at once.")),
            }
            return accepted(warnings);
        }

        // The configs precede the token in the metadata, so no broker has the permit without them.
        if let Ok(FoundBackup { backup, .. }) = last {
            let last = backup.image.clone();
            access.controller.commit_configs(Box::new(move |own, _| inheritance(&last, own).records)).await?;

            // A new partition takes the bucket's records only if its topic has the configs for that by now.
            access.controller.add_lost_partitions(&backup.image).await?;
        }
        self.term.lock().strays = None;

        let Some(generation) = state.generation().max(theirs).checked_add(1) else {
            return refused("The generation of the bucket cannot be raised any further.".to_owned(), false);
        };
        if state.claim().is_none_or(|claim| claim.generation < generation && read.token != Ok(claim)) {
            match access.controller.commit_ownership(state, self.with_new_token(state, generation)).await {
                // The command retries after this error.
                Err(ErrorCode::InvalidUpdateVersion) => return Err(ErrorCode::NotController),
                committed => committed.map(drop)?,
            }
            tracing::warn!(url = self.url, generation, "an operator has claimed the bucket");
        }
        let deadline = access.now() + STORE_WAIT_MAX;
        while access.now() < deadline {
            access.sleep(CLAIM_POLL_INTERVAL).await;
            let state = access.controller.bucket_view().await?.ownership;
            match (state.claim(), state.loss) {
                (Some(_), _) => {}
                (None, None) => return accepted(Vec::new()),
                (None, Some(_)) => {
                    return refused("Another cluster has claimed the bucket meanwhile.".to_owned(), false);
                }
            }
        }
        let text = "The store has not confirmed the claim yet. The controller keeps trying; see `ottla tier status`.";
        accepted(vec![text.to_owned()])
    }

    /// Returns the highest generation of the bucket, which the heads may have even if `owner` is lost, and the last backup.
    async fn last_backup(&self) -> Result<(u32, Result<FoundBackup, String>), String> {
        let backups = Backups::of(self.access.tier.bucket.clone(), self.access.cluster_id.clone()).await?;
        match backups.read(None, None).await {
            Err(BackupError::Unavailable(reason)) => Err(reason),
            Err(error) => Ok((backups.generation, Err(error.into()))),
            Ok(mut last) => {
                last.backup.image = with_deleted_topics(last.backup.image, &self.access.controller.image());
                Ok((backups.generation, Ok(last)))
            }
        }
    }

    fn describe_owner(&self, found: Option<FoundOwner>, is_own: bool) -> String {
        let access = &self.access;
        let Some(FoundOwner { owner, modified_ms, .. }) = found else {
            let text = "has no owner. If this cluster has remote records, check ottla.tier.url before you claim it.";
            return format!("{} {text}", self.url);
        };
        let age = Duration::from_millis(access.tier.env.clock.wall_ms().saturating_sub(modified_ms).max(0) as u64);
        match (&owner, age.as_secs()) {
            (None, _) => OwnershipLoss::Damaged.to_string(),
            _ if is_own => {
                format!("{WAITS_FOR_COPIES} A claim ends that wait, and would stop such a cluster's uploads.")
            }
            (_, seconds) if age < access.lease * 2 => format!(
                "Another cluster wrote to the bucket {seconds} s ago, so it is probably running. A claim stops its uploads."
            ),
            (_, seconds) => format!("The other owner last wrote to the bucket {} minutes ago.", seconds / 60),
        }
    }
}
