//! Observes a broker's maintenance: the wait for the cluster's one lease, and the handover of its leaderships.
use private_api::admin_messages::Operation;

use super::balancing::{self, Refusal, Verdict};
use super::operation_progress::{Progress, observer};
use super::quorum;
use crate::{Error, Session, Topics};

/// Fails unless the node is a registered broker or a member of the metadata quorum.
pub async fn check_node_exists(session: &Session, id: i32) -> Result<(), Error> {
    let is_member = |quorum: quorum::Quorum| quorum.voters.contains(&id) || quorum.observers.contains(&id);
    let exists = balancing::status(session).await?.brokers.iter().any(|broker| broker.id == id)
        || quorum::describe(session).await?.is_some_and(is_member);
    if exists { Ok(()) } else { Err(balancing::no_such_broker(id)) }
}

/// Returns whether the lease would be granted now.
pub async fn preview(session: &Session, broker: i32, force: bool) -> Result<Verdict, Error> {
    balancing::preview(&observer(session).await?, &Operation::BeginMaintenance { broker, force }).await
}

/// Takes the lease if it is granted now.
pub async fn take_lease(session: &Session, broker: i32, force: bool) -> Result<Progress, Error> {
    progress(balancing::run(&observer(session).await?, &Operation::BeginMaintenance { broker, force }).await?)
}

/// Observes how the holder of the lease hands over its leaderships.
pub async fn handover(session: &Session, broker: i32, force: bool) -> Result<Progress, Error> {
    let session = observer(session).await?;
    let status = balancing::status(&session).await?;
    // A node that is only a controller leads no partitions.
    let Some(holder) = status.brokers.iter().find(|it| it.id == broker) else { return Ok(Progress::Done) };
    if !holder.is_in_maintenance {
        return Ok(Progress::Unfinished(format!("the maintenance of broker {broker} has ended; do not stop it")));
    }
    let mut left = holder.leaders;
    if force && left > 0 {
        // A partition without another in-sync replica keeps its leader, which `force` has accepted.
        let cluster = session.client.metadata(Topics::All).await?;
        let staying = cluster.partitions().filter(|(_, it)| it.leader == broker && it.isr.len() == 1);
        left = left.saturating_sub(staying.count() as u64);
    }
    // The controller hands over all that it can when it grants the lease.
    let obstacle = format!("Broker {broker} still leads partitions that no other in-sync replica can take over.");
    Ok(if left == 0 { Progress::Done } else { Progress::Running { left, bytes_left: 0, obstacles: vec![obstacle] } })
}

fn progress(verdict: Verdict) -> Result<Progress, Error> {
    match verdict {
        Ok(_) => Ok(Progress::Done),
        Err(Refusal { reasons, is_retriable: true }) => Ok(Progress::waiting(reasons)),
        Err(Refusal { reasons, .. }) => Err(Error::new(reasons.join("\n  "))),
    }
}
