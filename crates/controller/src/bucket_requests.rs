//! The calls by which the node reads and changes what the metadata says about the bucket.

use std::sync::Weak;

use env::Instant;
use metadata::tier::BucketOwnership;
use protocol::ErrorCode;
use protocol::config_record::ConfigRecord;

use crate::bucket_state::{BucketAdmin, BucketView, change, view};
use crate::controller_handle::ControllerHandle;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;
use crate::producer_ids;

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

    /// A producer id that this cluster will not reach for hours.
    pub async fn producer_id_ceiling(&self) -> Result<i64, ErrorCode> {
        self.send(Instant::NEVER, |state| Decision::nothing(producer_ids::ceiling(state))).await
    }

    /// Commits that no producer id below `ceiling` is allocated any more.
    pub async fn skip_producer_ids(&self, ceiling: i64) -> Result<(), ErrorCode> {
        self.send(Instant::NEVER, move |state| producer_ids::skip_to(state, ceiling)).await
    }

    /// Commits records of [`metadata::tier::DeletedTopic`].
    pub async fn commit_deleted_topics(&self, records: Vec<ConfigRecord>) -> Result<(), ErrorCode> {
        let decide = move |state: &ControllerState| {
            let mut draft = ImageDraft::of(&state.image);
            records.iter().for_each(|record| draft.push(record.clone()));
            Decision { draft, response: (), note: None }
        };
        self.send(Instant::NEVER, decide).await
    }
}
