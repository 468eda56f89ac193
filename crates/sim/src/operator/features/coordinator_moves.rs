//! An administrator who keeps moving the partitions of the coordinators and of the registry to the broker that has no
//! replica of them, and makes that broker their leader. The move monitor checks each step.
use std::ops::Range;

use crate::operator::tiering::user::User;
use crate::operator::tiering::workloads::{Attempt, Workload};
use crate::operator::write_history::{OFFSETS, PartitionName, SCHEMAS, TRANSACTION_STATE};

const MOVED: [PartitionName; 4] = [OFFSETS, TRANSACTION_STATE, SCHEMAS, PartitionName("__share_group_state", 0)];

#[derive(Default)]
pub struct CoordinatorMoves {
    /// How many moves were tried. The partitions take turns, and those that do not exist are skipped.
    turns: usize,
    target: Option<(PartitionName, Vec<i32>)>,
}

impl Workload for CoordinatorMoves {
    fn pause_ms(&self) -> Range<u64> {
        if self.target.is_some() { 200..1_000 } else { 1_000..5_000 }
    }

    fn step<'a>(&'a mut self, user: &'a mut User) -> Attempt<'a> {
        Box::pin(async move {
            if let Some((place, replicas)) = &self.target {
                // The operator may have cancelled the move because one of these brokers is lost.
                let mut eligible = user.hosts.serving();
                eligible.extend(user.partition(*place)?.replicas.iter().map(|broker| broker.0));
                if replicas.iter().all(|broker| eligible.contains(broker)) {
                    user.assign(*place, replicas).await?;
                }
                self.target = None;
                return Ok(());
            }

            let place = MOVED[self.turns % MOVED.len()];
            self.turns += 1;
            let mut replicas: Vec<i32> = user.partition(place)?.replicas.iter().map(|broker| broker.0).collect();
            let newcomer = user.hosts.serving().into_iter().find(|broker| !replicas.contains(broker));
            replicas.remove(user.chance.index(replicas.len()));
            replicas.insert(0, newcomer.ok_or("every running broker has a replica")?);
            self.target = Some((place, replicas));
            Ok(())
        })
    }

    fn is_finished(&self) -> bool {
        self.target.is_none()
    }
}
