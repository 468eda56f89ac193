//! Describes the reassignments that are under way, one by one and summed up for each broker.
use std::collections::BTreeMap;

use client::admin::{balancing, partitions};
use private_api::admin_messages::{MoveProgress, Status};
use private_api::moves::{Blocked, Cause, Reason};
use serde::Serialize;

use crate::{ApiError, Caller, Int64, NoArguments, Order, Page, Paging};

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Balancing {
    /// Whether a job of `ottla cluster balance` runs.
    job_runs: bool,
    /// The moves that are under way or still to be started.
    moves_left: u64,
    bytes_left: Int64,
    /// The brokers that gain or lose replicas now.
    brokers: Vec<BrokerMoves>,
    /// Why something does not move, with the remedy.
    blocked: Vec<String>,
}

#[derive(Debug, Default, Eq, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BrokerMoves {
    id: i32,
    replicas_in: u32,
    replicas_out: u32,
}

pub async fn balancing(caller: Caller, _: NoArguments) -> Result<Balancing, ApiError> {
    let status = status(&caller).await?;
    Ok(Balancing {
        job_runs: status.is_balancing,
        moves_left: status.remaining.iter().map(|it| it.moves).sum(),
        bytes_left: status.remaining.iter().fold(0_u64, |sum, it| sum.saturating_add(it.bytes)).into(),
        brokers: by_broker(&status.moving),
        blocked: status.blocked.into_iter().map(|it| it.message).collect(),
    })
}

fn by_broker(moves: &[MoveProgress]) -> Vec<BrokerMoves> {
    let mut brokers = BTreeMap::new();
    for MoveProgress { planned, .. } in moves {
        let (old, new) = (&planned.old_replicas, &planned.new_replicas);
        for &id in old.iter().chain(new).filter(|id| old.contains(id) != new.contains(id)) {
            let broker = brokers.entry(id).or_insert(BrokerMoves { id, ..BrokerMoves::default() });
            *(if new.contains(&id) { &mut broker.replicas_in } else { &mut broker.replicas_out }) += 1;
        }
    }
    brokers.into_values().collect()
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Reassignment {
    topic: String,
    partition: i32,
    old_replicas: Vec<i32>,
    new_replicas: Vec<i32>,
    /// `heal`, `drain`, `relieve-disk`, `repair-racks`, `balance-leaders`, `balance` or `requested`.
    #[cfg_attr(test, schemars(with = "String"))]
    reason: Reason,
    /// The bytes to copy, for all new replicas together.
    bytes: Int64,
    copied_bytes: Int64,
}

const ORDERS: &[Order<Reassignment>] = &[
    ("topic", |a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition))),
    ("reason", |a, b| a.reason.cmp(&b.reason)),
    ("bytes", |a, b| a.bytes.cmp(&b.bytes)),
];

pub async fn reassignments(caller: Caller, _: NoArguments, paging: Paging) -> Result<Page<Reassignment>, ApiError> {
    let row = |MoveProgress { planned, copied_bytes }| Reassignment {
        topic: planned.topic,
        partition: planned.partition,
        old_replicas: planned.old_replicas,
        new_replicas: planned.new_replicas,
        reason: planned.reason,
        bytes: planned.bytes.into(),
        copied_bytes: copied_bytes.into(),
    };
    let moving = status(&caller).await?.moving.into_iter();
    paging.page(moving.filter(|it| paging.matches(&it.planned.topic)).map(row).collect(), ORDERS)
}

/// A controller of Kafka or of an older release tells only which reassignments are under way.
async fn status(caller: &Caller) -> Result<Status, ApiError> {
    let session = caller.session.for_optional_request();
    match balancing::status_if_supported(&session).await? {
        Some(status) => Ok(status),
        None => {
            let message =
                "The active controller runs Kafka or an older release of Ottla, so nothing is healed or balanced.";
            let (reason, cause) = (Reason::Balance, Cause::MixedCluster);
            let blocked = vec![Blocked { reason, broker: None, cause, partitions: 0, message: message.to_owned() }];
            Ok(Status { moving: partitions::moving(&session).await?.0, blocked, ..Status::default() })
        }
    }
}

#[cfg(test)]
mod tests {
    use private_api::moves::Move;

    use super::*;

    #[test]
    fn a_replica_that_stays_is_no_move() {
        let moving = |old: &[i32], new: &[i32]| {
            let (old_replicas, new_replicas, topic) = (old.to_vec(), new.to_vec(), "letters".to_owned());
            let planned = Move { topic, partition: 0, old_replicas, new_replicas, bytes: 1, reason: Reason::Drain };
            MoveProgress { planned, copied_bytes: 0 }
        };
        let brokers = by_broker(&[moving(&[1, 2], &[2, 3]), moving(&[3], &[4]), moving(&[5, 6], &[6, 5])]);
        let counts: Vec<_> = brokers.iter().map(|it| (it.id, it.replicas_in, it.replicas_out)).collect();
        assert_eq!(counts, [(1, 0, 1), (3, 1, 1), (4, 1, 0)]);
    }
}
