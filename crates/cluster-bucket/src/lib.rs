//! The part of tiered storage that concerns the whole bucket: who owns it, the backups of the metadata, the objects of
//! deleted topics, and the [`restore`] of a cluster. It knows neither a node's configuration nor its disks.
mod access;
mod admin_requests;
mod broker_permit;
mod bucket_owner;
mod claim_preview;
mod deleted_topics;
mod drill;
mod lost_metadata;
mod metadata_backup;
mod owner_object;
mod ownership;
mod planted_bugs;
pub mod restore;
mod upkeep;

use std::sync::Arc;
use std::time::Duration;

use controller::ControllerHandle;
use env::tls::Secret;
use metadata::Image;
use private_api::health::Notice;
use private_api::health_codes::Code;
use tier::Tier;

use crate::access::BucketAccess;
use crate::broker_permit::BrokerPermit;
use crate::bucket_owner::BucketOwner;
#[cfg(feature = "mutants")]
pub use crate::planted_bugs::{Mutant, plant};

/// The tasks of one node for the cluster's directory in the bucket.
pub struct ClusterBucket {
    access: Arc<BucketAccess>,
    /// It is `Some` on a broker.
    permit: Option<Arc<BrokerPermit>>,
    /// It is `Some` on a controller.
    owner: Option<Arc<BucketOwner>>,
}

pub struct BucketSettings {
    pub cluster_id: String,
    /// The URL of the cluster's directory.
    pub url: String,
    pub lease: Duration,
    pub backup_key: Option<Secret>,
    pub is_broker: bool,
    pub is_controller: bool,
    /// Whether Strimzi runs the cluster, which removes the defaults that a claim would inherit.
    pub is_under_strimzi: bool,
}

impl ClusterBucket {
    /// Starts the tasks of the node's roles, which end with the node.
    pub fn start(tier: Arc<Tier>, controller: ControllerHandle, settings: BucketSettings) -> ClusterBucket {
        let BucketSettings { cluster_id, url, lease, backup_key, is_broker, is_controller, is_under_strimzi } =
            settings;
        let timed_version = Default::default();
        let access = Arc::new(BucketAccess { tier, controller, cluster_id, lease, is_under_strimzi, timed_version });
        let permit = is_broker.then(|| BrokerPermit::start(access.clone()));
        let owner = is_controller.then(|| BucketOwner::start(access.clone(), url, backup_key, !is_broker));
        ClusterBucket { access, permit, owner }
    }

    /// Applies a broker's metadata. `broker_epoch` is `None` until the image has the registration of this process.
    pub fn apply(&self, image: &Image, broker_epoch: Option<i64>) {
        self.permit.iter().for_each(|permit| permit.apply(image, broker_epoch));
    }

    /// The age of the last backup of the metadata, or of the term if the controller knows none. It is zero on all nodes
    /// but the active controller.
    pub fn backup_age(&self) -> Duration {
        let Some(owner) = &self.owner else { return Duration::ZERO };
        let tier = &self.access.tier;
        let now_ms = tier.permit.store_time_ms().unwrap_or_else(|| tier.env.clock.wall_ms());
        let term = owner.term.lock();
        match term.found.as_ref().and_then(|found| found.owner.as_ref()?.backups.last()) {
            Some(backup) => Duration::from_millis(now_ms.saturating_sub(backup.written_ms).max(0) as u64),
            None => term.since.map_or(Duration::ZERO, |since| self.access.now().since(since)),
        }
    }

    pub fn notices(&self) -> Vec<Notice> {
        let tier = &self.access.tier;
        let image = self.access.controller.image();
        let mut notices: Vec<Notice> = Code::DefaultInherited.notices(image.inherited_default_notices()).collect();
        match &self.permit {
            Some(permit) => {
                notices.extend(permit.notice());
                notices.extend(Code::BucketUnreachable.notices(tier.bucket.problem()));
                notices.extend(Code::BucketReadsFail.notices(tier.reader.problem()));
            }
            None => {
                let ownership = image.operations.bucket_ownership();
                let loss = ownership.loss.filter(|_| !drill::is_drill(&ownership));
                notices.extend(Code::BucketNotOwned.notices(loss.map(|loss| drill::describe_loss(&ownership, loss))));
            }
        }
        notices.extend(Code::BucketUpkeepFails.notices(self.owner.iter().flat_map(|owner| owner.problems())));

        let store = tier.bucket.store_state();
        notices.extend(Code::BucketCredentialsStale.notices(store.problem));
        notices.extend(Code::BucketSettings.notices(store.advice));
        notices
    }
}
