//! The calls by which the node reads and changes what the metadata says about the bucket.

use std::sync::Weak;

use env::Instant;
use metadata::configs::BrokerConfigs;
use metadata::tier::BucketOwnership;
use private_api::discards::Selection;
use protocol::ErrorCode;
use protocol::config_record::ConfigRecord;

use crate::bucket_state::{BucketAdmin, BucketView, change, view};
use crate::controller_handle::ControllerHandle;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;
use crate::topics::{self, DeletionStep, TopicRestore, WantedCopy};
use crate::{producer_ids, release_gate};

type DecideConfigs = dyn Fn(&metadata::Image, &BrokerConfigs) -> Vec<ConfigRecord> + Send;

impl ControllerHandle {
    pub fn set_bucket_admin(&self, admin: Weak<dyn BucketAdmin>) {
        drop(self.bucket_admin.set(admin));
    }

    pub async fn bucket_view(&self) -> Result<BucketView, ErrorCode> {
        self.send(Instant::NEVER, |state| Decision::nothing(view(state))).await
    }

    /// Commits `next` if the metadata still has `expected`, and returns it. A new pending token gets its offset here.
    pub async fn commit_ownership(
        &self,
        expected: BucketOwnership,
        next: BucketOwnership,
    ) -> Result<BucketOwnership, ErrorCode> {
        self.send(Instant::NEVER, move |state| change(state, expected, next)).await?
    }

    /// Commits the configs that `decide` derives from the newest metadata and from the controller's file.
    pub async fn commit_configs(&self, decide: Box<DecideConfigs>) -> Result<(), ErrorCode> {
        let decide = move |state: &ControllerState| {
            let mut draft = ImageDraft::of(&state.image);
            decide(&state.image, &state.options.broker_configs).into_iter().for_each(|record| draft.push(record));
            Decision { draft, response: (), note: None }
        };
        self.send(Instant::NEVER, decide).await
    }

    /// Commits the partitions that the same topics have in the `backup` of the bucket's last owner.
    pub async fn add_lost_partitions(&self, backup: &metadata::Image) -> Result<(), ErrorCode> {
        loop {
            let backup = backup.clone();
            let decide = move |state: &ControllerState| {
                let draft = topics::add_lost_partitions(state, &backup);
                Decision { response: draft.records().is_empty(), draft, note: None }
            };
            if self.send(Instant::NEVER, decide).await? {
                return Ok(());
            }
        }
    }

    /// A producer id that this cluster will not reach for hours.
    pub async fn producer_id_ceiling(&self) -> Result<i64, ErrorCode> {
        self.send(Instant::NEVER, |state| Decision::nothing(producer_ids::ceiling(state))).await
    }

    /// Commits that no producer id below `ceiling` is allocated any more.
    pub async fn skip_producer_ids(&self, ceiling: i64) -> Result<(), ErrorCode> {
        self.send(Instant::NEVER, move |state| producer_ids::skip_to(state, ceiling)).await
    }

    /// Commits the steps that still apply, and returns whether all did.
    pub async fn commit_deletion_steps(&self, steps: Vec<DeletionStep>) -> Result<bool, ErrorCode> {
        self.send(Instant::NEVER, move |state| topics::take_steps(state, &steps)).await
    }

    /// Returns the reason, with the remedy, why no topic can be restored or purged.
    pub async fn check_topic_restores(&self) -> Result<Result<(), String>, ErrorCode> {
        self.send(Instant::NEVER, |state| Decision::nothing(release_gate::check_topic_restores(state))).await
    }

    /// Nothing is committed unless the operation `runs`.
    pub async fn restore_topic(&self, restore: TopicRestore, runs: bool) -> Result<Verdict, ErrorCode> {
        self.send(Instant::NEVER, move |state| decision(topics::restore(state, &restore), runs)).await
    }

    pub async fn begin_record_restore(
        &self,
        topic: String,
        copy: Option<WantedCopy>,
        selection: Selection,
        runs: bool,
    ) -> Result<Verdict, ErrorCode> {
        self.send(Instant::NEVER, move |state| {
            let planned = topics::begin_record_restore(state, &topic, copy.as_ref(), selection);
            decision(planned.map(|draft| (draft, Vec::new())), runs)
        })
        .await
    }

    pub async fn end_record_restore(&self, topic: String, runs: bool) -> Result<Verdict, ErrorCode> {
        self.send(Instant::NEVER, move |state| {
            decision(topics::end_record_restore(state, &topic).map(|draft| (draft, Vec::new())), runs)
        })
        .await
    }
}

/// The warnings of an operation, or the reason against it.
type Verdict = Result<Vec<String>, String>;

fn decision(planned: Result<(ImageDraft, Vec<String>), String>, runs: bool) -> Decision<Verdict> {
    match planned {
        Ok((draft, warnings)) if runs => Decision { draft, response: Ok(warnings), note: None },
        planned => Decision::nothing(planned.map(|(_, warnings)| warnings)),
    }
}
