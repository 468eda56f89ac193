//! Lists the brokers with their load. Ottla's active controller knows all of it. Otherwise the figures come from the
//! metadata and from each broker's log directories.
use std::collections::BTreeMap;

use private_api::admin_messages::BrokerStatus;
use serde::Serialize;

use super::log_dir_usage::LogDirUsage;
use super::{balancing, cluster, quorum};
use crate::{Error, Session, Topics};

#[derive(Serialize)]
pub struct BrokerListing {
    pub id: i32,
    pub address: Option<String>,
    pub rack: Option<String>,
    /// The broker's state, either `active` or `fenced`.
    pub state: &'static str,
    pub fenced_for_ms: Option<u64>,
    /// Whether the node is a voter of the metadata quorum, if that is known.
    pub voter: Option<bool>,
    /// Any of `new`, `draining`, `drained`, `removing` and `maintenance`.
    pub operations: Vec<&'static str>,
    pub replicas: u64,
    pub leaders: u64,
    pub replica_bytes: Option<u64>,
    pub disk_percent: Option<u8>,
    pub free_bytes: Option<u64>,
}

/// Lists the brokers by id. Also returns the error of the request to the controller, without which the list lacks the
/// operations and the voters.
pub async fn list(session: &Session) -> Result<(Vec<BrokerListing>, Option<Error>), Error> {
    session.client.metadata(Topics::None).await?;
    let described = cluster::brokers(session).await?;
    let (voters, error) = match balancing::status_if_supported(&session.for_optional_request()).await {
        Ok(Some(status)) => {
            let address = |id| described.iter().find(|it| it.id == id).map(|it| it.address.clone());
            return Ok((status.brokers.iter().map(|it| listing(it, address(it.id))).collect(), None));
        }
        Ok(None) => (quorum::describe(session).await.ok().flatten().map(|quorum| quorum.voters), None),
        Err(error) => (None, Some(error)),
    };
    let cluster = session.client.metadata(Topics::All).await?;
    let usage = LogDirUsage::fetch(session, cluster.brokers.keys().copied()).await;
    let (mut replicas, mut leaders) = (BTreeMap::<i32, u64>::new(), BTreeMap::<i32, u64>::new());
    for (_, partition) in cluster.partitions() {
        partition.replicas.iter().for_each(|id| *replicas.entry(*id).or_default() += 1);
        *leaders.entry(partition.leader).or_default() += 1;
    }
    let listed = described.into_iter().map(|broker| {
        let (id, usage) = (broker.id, usage.0.get(&broker.id));
        BrokerListing {
            id,
            address: Some(broker.address),
            rack: broker.rack,
            state: broker.state,
            fenced_for_ms: None,
            voter: voters.as_ref().map(|voters| voters.contains(&id)),
            operations: Vec::new(),
            replicas: replicas.get(&id).copied().unwrap_or(0),
            leaders: leaders.get(&id).copied().unwrap_or(0),
            replica_bytes: usage.map(|usage| usage.replica_bytes.values().sum()),
            disk_percent: usage.and_then(|usage| usage.disk_percent),
            free_bytes: usage.and_then(|usage| usage.free_bytes),
        }
    });
    Ok((listed.collect(), error))
}

/// Returns the ids of the registered brokers, also of fenced ones.
pub async fn ids(session: &Session) -> Result<Vec<i32>, Error> {
    session.client.metadata(Topics::None).await?;
    Ok(cluster::brokers(session).await?.into_iter().map(|broker| broker.id).collect())
}

fn listing(broker: &BrokerStatus, address: Option<String>) -> BrokerListing {
    BrokerListing {
        id: broker.id,
        address,
        rack: broker.rack.clone(),
        state: if broker.fenced_for_ms.is_some() { "fenced" } else { "active" },
        fenced_for_ms: broker.fenced_for_ms,
        voter: Some(broker.is_voter),
        operations: operations(broker),
        replicas: broker.replicas,
        leaders: broker.leaders,
        // The last report of a broker that was just drained still counts the replicas that have left.
        replica_bytes: if broker.replicas == 0 { Some(0) } else { broker.replica_bytes },
        disk_percent: broker.disk_percent,
        free_bytes: broker.free_bytes,
    }
}

pub(super) fn operations(broker: &BrokerStatus) -> Vec<&'static str> {
    let drain = match broker {
        BrokerStatus { is_removing: true, .. } => Some("removing"),
        BrokerStatus { is_draining: true, replicas: 0, unconfirmed_logs: 0, .. } => Some("drained"),
        BrokerStatus { is_draining: true, .. } => Some("draining"),
        _ => None,
    };
    [broker.is_new.then_some("new"), drain, broker.is_in_maintenance.then_some("maintenance")]
        .into_iter()
        .flatten()
        .collect()
}
