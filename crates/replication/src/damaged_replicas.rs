//! Gives up replicas whose records are damaged, where others have all of them: the controller then takes this replica out of the
//! in-sync set and lets others lead, and [`Replicas::apply`] makes it anew, to be filled from its leader. Where too few others
//! have everything, it stays, and serves what can be read of it.
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::Env;
use metadata::{Partition as Assignment, directory_id};
use protocol::Uuid;
use record::BrokerId;

use crate::partition::Partition;
use crate::replicas::Replicas;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How many replicas one look gives up: a bad disk may have damaged all of them, and each is copied whole.
const GIVEN_UP_MAX: usize = 8;

pub(crate) async fn check_periodically(env: Env, replicas: Weak<Replicas>) {
    loop {
        env.clock.sleep_until(env.clock.now() + CHECK_INTERVAL).await;
        let Some(replicas) = replicas.upgrade() else { return };
        replicas.give_up_damaged();
    }
}

impl Replicas {
    /// Tells the controller of damaged replicas that they are in no directory any more.
    pub fn give_up_damaged(&self) {
        let (image, (node, _)) = (self.image(), self.node_and_epoch());
        let is_damaged =
            |partition: &Arc<Partition>| !partition.is_offline() && !partition.log().faulty_ranges().is_empty();
        let mut given_up = 0;
        for partition in self.all().into_iter().filter(is_damaged) {
            let replica = (partition.topic_id(), partition.name().partition);
            let Some(wanted) = image.topics.partition(replica) else { continue };
            let here = Uuid(partition.directory().id().0);
            if wanted.directory_of(node) == Some(directory_id::LOST) {
                // The other replicas have fallen behind meanwhile and nobody leads, so this replica may have to.
                if wanted.leader.is_none() {
                    self.placement().assignments().tell(replica, here);
                }
                continue;
            }
            let config = image.topic_config(&partition.name().topic, node, self.broker_configs());
            if given_up < GIVEN_UP_MAX && others_have_all(wanted, node, config.min_insync_replicas as usize) {
                given_up += 1;
                tracing::warn!(
                    partition = %partition.name(),
                    "this replica is corrupt and the others are in sync, so it will be deleted and refetched from the leader"
                );
                self.placement().assignments().tell(replica, directory_id::LOST);
            }
        }
    }
}

fn others_have_all(wanted: &Assignment, node: BrokerId, in_sync_min: usize) -> bool {
    let others = wanted.replicas.iter().filter(|replica| **replica != node);
    let in_sync = others.clone().filter(|replica| wanted.isr.contains(replica)).count();
    in_sync > 0 && in_sync >= in_sync_min && in_sync == others.count()
}

/// Whether this damaged replica may go: the cluster counts on others.
pub(crate) fn is_given_up(partition: &Partition, wanted: &Assignment, node: BrokerId) -> bool {
    wanted.directory_of(node) == Some(directory_id::LOST)
        && wanted.leader.is_some_and(|leader| leader != node)
        && !wanted.isr.contains(&node)
        && !wanted.elr.contains(&node)
        && !partition.log().faulty_ranges().is_empty()
}
