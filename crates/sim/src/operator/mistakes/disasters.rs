//! Loses all disks, and restores the cluster with files that would delete more than the lost ones. After the loss of a region
//! there is only a copy of the bucket, and the restore's plan must name exactly what that lacks.
use std::collections::{BTreeMap, BTreeSet};

use env::objects::Object;
use node::cluster_restore::{RestoredPartition, RestoredTopic};
use record::Offset;

use super::plan::Kind;
use super::store_watch::UploadedObject;
use super::{NOT_RESTORED, Run};
use crate::operator::incident_fault_selection::{ReturnDisk, StopMethod};
use crate::operator::tiering::Scenario;
use crate::operator::tiering::disasters::restore_cluster;
use crate::operator::write_history::PartitionName;
use crate::operator::{Failure, HEALTHY_MAX, Operator};

impl Run {
    /// Removes the object `owner`, and waits until the cluster has noticed that.
    pub(super) async fn lose_ownership(&mut self) -> Result<(), Failure> {
        sim_cluster::expect_errors(&["does not own the bucket"]);
        if self.kind == Kind::Compacted {
            sim_cluster::expect_errors(&["the log does not fit the bucket"]);
        }

        let Scenario { operator, bucket, .. } = &self.scenario;
        operator.note("the object `owner` is lost", "");
        assert!(bucket.store.lose(&bucket.path("owner")), "the cluster has owned the bucket");

        let has_noticed = |it: &Operator| it.hosts.image().operations.bucket_ownership().loss.is_some();
        operator.until("the cluster keeps a bucket without an owner", HEALTHY_MAX, has_noticed).await
    }

    pub(super) async fn lose_disks(&mut self) -> Result<(), Failure> {
        // The backup of the metadata must have the mistakes.
        self.scenario.bucket.store.heal();
        self.scenario.until_new_tokens(2).await?;
        self.destroy_cluster().await;
        self.restore_with_other_files().await?;

        // The new files get the time to do harm.
        self.scenario.operator.pause(4_000..6_000).await;
        Ok(())
    }

    pub(super) async fn lose_region(&mut self) -> Result<(), Failure> {
        let copy = self.copy_bucket().await?;
        self.destroy_cluster().await;
        self.watch.protect_until(self.scenario.operator.world.now());
        self.scenario.bucket.store.replace_objects(copy);
        let objects = self.places().map(|place| self.watch.objects(place));

        let topics = self.restore_with_other_files().await?;
        let topic = topics.iter().find(|topic| topic.name == self.topic());
        let mut ends = [0; 2];
        for (place, end) in self.places().into_iter().zip(&mut ends) {
            let planned = topic.and_then(|topic| topic.stored.iter().find(|it| it.index == place.1));
            *end = self.check_plan(place, planned, &objects[place.1 as usize]).map_err(|why| {
                self.scenario.operator.failure(NOT_RESTORED, &format!("{place}: {why}, but the plan is {planned:?}"))
            })?;
        }
        self.continue_after(ends).await
    }

    /// Copies the bucket object by object while it is in use. Each change arrives after its own delay, and some never do.
    async fn copy_bucket(&mut self) -> Result<BTreeMap<String, Object>, Failure> {
        let store = self.scenario.bucket.store.clone();
        let mut copy = store.objects();
        copy.retain(|path, _| path.contains("/metadata/"));

        let chance = &mut self.scenario.operator.chance;
        let speed = *chance.pick(&[0.15, 0.5]);
        let stall_probability = *chance.pick(&[0.0, 0.05, 0.15]);
        let mut stalled = BTreeSet::new();
        for _ in 0..chance.in_range(10..40) {
            self.scenario.operator.pause(300..700).await;
            if !self.is_calm && self.scenario.operator.chance.happens(0.05) {
                self.rotate_leaders().await?;
            }

            let chance = &mut self.scenario.operator.chance;
            let original = store.objects();
            copy.retain(|path, _| original.contains_key(path) || path.contains("/metadata/") || !chance.happens(speed));
            for (path, object) in original {
                let is_due = copy.get(&path).is_none_or(|it| it.version != object.version) && chance.happens(speed);
                if is_due && chance.happens(stall_probability) {
                    stalled.insert(path);
                } else if is_due && !stalled.contains(&path) {
                    copy.insert(path, object);
                }
            }
        }
        Ok(copy)
    }

    async fn destroy_cluster(&mut self) {
        self.scenario.stop_all(StopMethod::PowerLoss).await;
        self.scenario.workloads.kill().await;
        self.committed_offset = None;

        let hosts = &self.scenario.operator.hosts;
        hosts.all().into_iter().for_each(|node| hosts.change_disk(node, ReturnDisk::Empty));
        hosts.monitor.expect_rollback();
        self.scenario.operator.pause(200..400).await;
    }

    async fn restore_with_other_files(&mut self) -> Result<Vec<RestoredTopic>, Failure> {
        let operator = &mut self.scenario.operator;
        let other_kind = if self.kind == Kind::Tiered { Kind::Compacted } else { Kind::Tiered };
        for (key, value) in [
            ("log.retention.ms", "2000"),
            ("log.retention.bytes", "3000"),
            ("log.cleanup.policy", other_kind.policy()),
            ("ottla.tier.delete.delay.ms", "1000"),
        ] {
            if operator.chance.happens(0.6) {
                operator.note(format!("other file: {key}"), value);
                operator.hosts.configure(key, value);
            }
        }

        let topics = Box::pin(restore_cluster(operator, &operator.hosts, false)).await?;
        operator.until_healthy().await.map(|()| topics)
    }

    /// Checks that the plan gives up no record that the copy has, and excuses those that it names. Returns its end.
    fn check_plan(
        &self,
        place: PartitionName,
        planned: Option<&RestoredPartition>,
        objects: &BTreeMap<String, UploadedObject>,
    ) -> Result<i64, String> {
        let offsets = planned.map_or(0..0, |it| it.offsets.start.0..it.offsets.end.0);
        let gaps = planned.map_or(&[][..], |it| &it.gaps);
        let is_lost = |offset: i64| offset < offsets.start || gaps.iter().any(|gap| gap.contains(&Offset(offset)));

        let required = self.expected.required(place, offsets.end, self.scenario.user.client.wall_ms());
        for (path, object) in objects {
            if let Some((offset, _)) = object.records.iter().find(|it| is_lost(it.0) && required.contains(it)) {
                return Err(format!("{path} has the record of offset {offset}"));
            }

            // A last object after a gap cannot be told from a part of an upload that was never finished.
            let is_last = objects.values().all(|other| other.offsets.end <= object.offsets.end);
            if object.offsets.end > offsets.end && !(is_last && object.offsets.start > offsets.end) {
                return Err(format!("{path} has the offsets {:?}", object.offsets));
            }
        }

        if self.kind == Kind::Compacted {
            gaps.iter().for_each(|gap| self.scenario.user.model.allow_aborts(place, gap.start.0..gap.end.0));
        }
        let count = self.expected.excuse(place, |offset, _| offset < offsets.end && is_lost(offset));
        self.scenario.operator.event_log.count("records in the holes of a copied bucket", count);
        Ok(offsets.end)
    }
}
