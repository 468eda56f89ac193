//! Two of three voters lose their disks, and the quorum is recovered from the third, which has missed the end of the
//! metadata log. That end has moves, smaller ISRs, new epochs and a new block of producer ids.
use std::time::Duration;

use metadata::Image;
use record::BrokerId;

use super::cluster_setup::{MANY_SMALL, broker};
use crate::operator::incident_fault_selection::{ReturnDisk, StopMethod};
use crate::operator::move_monitor::{partition_in, partitions};
use crate::operator::write_history::{ARCHIVE, TRANSACTION_STATE};
use crate::operator::{EFFECT_MAX, Failure, HEALTHY_MAX, Operator};

/// The controller waits 15 s for absent replicas before it elects an eligible one.
const HOLDER_LATE_BY: Duration = Duration::from_secs(22);

impl Operator {
    pub async fn lose_quorum(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 4], MANY_SMALL).await?;
        let (mut lost, active) = (self.hosts.voters(), self.active_controller().await?);
        let survivor = lost.remove(usize::from(lost[0] == active));
        // The survivor takes `stale` and `wiped` for the ISR, although only `holder` will have all records. Since `stale`
        // is the transaction coordinator, its successor needs new producer ids.
        let image = self.hosts.image();
        let replicas = &partition_in(&image, TRANSACTION_STATE).expect("the cluster is healthy").replicas;
        let [stale, wiped, holder] = [0, 1, 2].map(|index| replicas[index].0);
        self.stop(holder, StopMethod::Sigterm).await;
        self.pause(500..1_000).await;
        self.stop(survivor, StopMethod::Kill).await;
        self.restart(holder);
        self.until_replicated().await?;
        self.move_one_replica(wiped).await?;
        self.stop(stale, StopMethod::Sigterm).await;
        self.fill(ARCHIVE, 1).await?;
        let has_new_ids = |it: &Self| it.hosts.image().next_producer_id > image.next_producer_id;
        self.until("no producer ids are allocated", EFFECT_MAX, has_new_ids).await?;
        let unseen = self.hosts.image();
        for node in lost.iter().copied().chain(self.hosts.serving()) {
            self.stop(node, StopMethod::Kill).await;
        }
        lost.push(wiped);
        lost.iter().for_each(|node| self.hosts.change_disk(*node, ReturnDisk::Empty));
        self.hosts.monitor.expect_rollback();
        self.recover_quorum(survivor, &self.hosts.all(), &|node| lost.contains(&node)).await?;

        self.hosts.all().into_iter().filter(|node| *node != holder).for_each(|node| self.restart(node));
        self.until("no start", HEALTHY_MAX, |it| it.hosts.has_started(stale)).await?;
        check_nothing_reused(&unseen, &self.hosts.image(), self.client.wall_ms())
            .map_err(|why| self.failure("an epoch or id is used twice", &why))?;
        self.world.sleep(HOLDER_LATE_BY).await;
        self.restart(holder);
        self.until_healthy().await?;
        self.check_data().await?;
        // The log of the replica that has moved is the only one that may be left over, since its move was lost.
        self.hosts.monitor.allow_strays();
        Ok(())
    }

    async fn move_one_replica(&mut self, from: i32) -> Result<(), Failure> {
        let image = self.hosts.image();
        let mut archive = partitions(&image).filter(|it| it.0.0 == ARCHIVE);
        let (place, _, partition) =
            archive.find(|it| it.2.replicas.contains(&BrokerId(from))).expect("every broker has some");
        let to = (1..=4)
            .find(|id| !partition.replicas.contains(&BrokerId(*id)))
            .expect("one of four brokers has no replica");
        let replicas: Vec<i32> = partition.replicas.iter().map(|id| if id.0 == from { to } else { id.0 }).collect();
        self.reassign(place, &replicas).await?;
        self.until("no move begins", EFFECT_MAX, |it| !it.hosts.monitor.moves().reassigned.is_empty()).await?;
        self.until_replicated().await
    }
}

/// Checks that the recovered metadata is beyond all that the lost metadata has handed out.
fn check_nothing_reused(lost: &Image, recovered: &Image, wall_ms: i64) -> Result<(), String> {
    let first_free = controller::first_free_producer_id(recovered, wall_ms);
    if first_free < lost.next_producer_id.value() {
        return Err(format!("the producer ids from {first_free} on were allocated before"));
    }
    if recovered.position.offset <= lost.position.offset {
        return Err(format!("the broker epochs from {:?} on were assigned before", recovered.position.offset));
    }
    for (place, _, old) in partitions(lost) {
        let new = partition_in(recovered, place).ok_or_else(|| format!("{place} is gone"))?;
        if new.leader_epoch < old.leader_epoch || new.partition_epoch < old.partition_epoch {
            return Err(format!("the epochs of {place} have gone back"));
        }
    }
    Ok(())
}
