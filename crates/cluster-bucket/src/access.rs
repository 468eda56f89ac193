//! What the tasks of a node share to reach the cluster's directory in the bucket, and to learn the store's time from it.
use std::sync::Arc;
use std::time::Duration;

use controller::ControllerHandle;
use env::Instant;
use env::objects::{ObjectError, Version};
use env::sync::Mutex;
use tier::Tier;

use crate::owner_object::{FoundOwner, Owner};
use crate::ownership::OwnerRead;

pub(crate) struct BucketAccess {
    pub tier: Arc<Tier>,
    pub controller: ControllerHandle,
    pub cluster_id: String,
    pub lease: Duration,
    pub is_under_strimzi: bool,
    /// The version of `owner` that the store's time was last taken from.
    pub timed_version: Mutex<Option<Version>>,
}

impl BucketAccess {
    pub fn now(&self) -> Instant {
        self.tier.env.clock.now()
    }

    pub async fn sleep(&self, time: Duration) {
        self.tier.env.clock.sleep_until(self.now() + time).await;
    }

    /// Runs a task until the node stops.
    pub fn spawn(&self, name: &'static str, task: env::BoxFuture<()>) {
        let controller = self.controller.clone();
        let until_ended = async move {
            tokio::select! { biased;
                () = controller.ended() => {}
                () = task => {}
            }
        };
        self.tier.env.spawn.task(name, Box::pin(until_ended));
    }

    /// Returns `None` if `work` takes longer.
    pub async fn within<T>(&self, time: Duration, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! { biased;
            result = work => Some(result),
            () = self.sleep(time) => None,
        }
    }

    pub async fn read_owner(&self) -> Result<(Option<FoundOwner>, OwnerRead), ObjectError> {
        let began = self.now();
        let found = Owner::read(&self.tier.bucket, &self.cluster_id).await?;
        if let Some(found) = &found {
            // The time of an unchanged object falls further behind with each read.
            let earlier = self.timed_version.lock().replace(found.version.clone());
            if earlier.as_ref() != Some(&found.version) {
                self.tier.permit.saw_store_time(found.modified_ms);
            }
        }
        let read = OwnerRead::of(found.as_ref(), began, self.now());
        Ok((found, read))
    }
}
