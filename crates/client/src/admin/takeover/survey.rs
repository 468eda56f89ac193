//! Collects what the nodes of a cluster say about it, and judges nothing. A node that is down or frozen delays a survey
//! by some seconds, and does not fail it.
//!
//! All brokers are asked first, and the partitions are then read from the one with the newest metadata. A broker serves
//! only after it has replayed its own registration, so that metadata shows the restart of every broker that has responded.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::collections::{ColdSort, Collect};
use private_api::takeover::{DescribeTakeover, TakeoverMetadata};
use protocol::describe_log_dirs_request::DescribeLogDirsRequest;
use protocol::describe_quorum_response::{self, PartitionData, ReplicaState};
use protocol::list_groups_request::ListGroupsRequest;
use protocol::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use protocol::list_transactions_request::ListTransactionsRequest;
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::{ApiKey, ErrorCode};
use tokio::sync::oneshot;

use super::identity::{Identity, NodeKind, identify};
use super::share_coordinators;
use crate::admin::quorum::{self, VOTER_AWAY_AFTER_MS};
use crate::{
    Address, CallError, Cluster, ConnectFailure, Connection, Error, ErrorKind, Purpose, Session, Topics, inspect,
};

/// How long a node may take for a small request. A controller election ends within this time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The controllers' listeners are often closed to an operator's machine, so they get less time.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Survey {
    /// The unfenced brokers, and the topics that the caller may describe.
    pub cluster: Cluster,
    pub levels: BTreeMap<String, i16>,
    /// The response of each unfenced broker, or why there is none.
    pub brokers: BTreeMap<i32, Result<BrokerReport, Error>>,
    /// The controllers that were asked themselves, because no broker runs Ottla and knows their registrations.
    pub controllers: BTreeMap<i32, Identity>,
    pub quorum: Result<PartitionData, Error>,
    /// The partitions that are being reassigned.
    pub reassigning: Result<Vec<String>, Error>,
    /// The topics that brokers store and the caller may not describe.
    pub hidden_topics: Vec<String>,
    /// Whether the survey ran in the console, which cannot send its user's requests to Kafka's brokers.
    pub is_inside_broker: bool,
}

pub(super) struct BrokerReport {
    pub identity: Identity,
    pub metadata: Option<TakeoverMetadata>,
    /// The topics that it has replicas of. DescribeLogDirs names them whatever their ACLs are.
    pub topics: BTreeSet<String>,
    /// The partitions that it is moving to another log directory.
    pub moving: Vec<String>,
    pub is_loading_coordinators: bool,
}

impl Survey {
    pub async fn take(session: &Session) -> Result<Survey, Error> {
        Box::pin(Survey::collect(session)).await.map_err(|error| match error.code {
            Some(ErrorCode::ClusterAuthorizationFailed) => error.hint("this needs Describe on the cluster"),
            _ => error,
        })
    }

    async fn collect(session: &Session) -> Result<Survey, Error> {
        refresh_brokers(session).await?;
        let mut brokers = ask_brokers(session).await;
        let failures = || brokers.values().filter_map(|report| report.as_ref().err());
        if let Some(denied) = failures().find(|error| error.kind == ErrorKind::NotAuthorized) {
            return Err(denied.clone());
        }
        let reports = || brokers.iter().filter_map(|(id, report)| Some((*id, report.as_ref().ok()?)));
        let Some((newest, report)) = reports().max_by_key(|(_, report)| report.identity.metadata_offset) else {
            return Err(failures()
                .next()
                .cloned()
                .unwrap_or_else(|| unreachable("the cluster has no unfenced broker")));
        };
        let connection = session.client.broker(newest, Purpose::General).await?;
        if connection.version_of(ApiKey::DescribeQuorum, 0..=2).is_err() {
            let error = Error::new("the cluster has no KRaft quorum, so it runs in ZooKeeper mode");
            return Err(error.hint("migrate it to KRaft first, or copy it with MirrorMaker 2"));
        }
        let cluster = metadata(&connection, None, session.timeout).await?;
        let listed: BTreeSet<&String> = cluster.topics.iter().map(|topic| &topic.name).collect_set();
        let unlisted = reports().flat_map(|(_, report)| &report.topics).filter(|name| !listed.contains(name));
        let hidden_topics = hidden_topics(&connection, unlisted.collect(), session.timeout).await?;

        // These requests come last, because they block the connection while no controller is active.
        let timeout = session.timeout.min(RESPONSE_TIMEOUT);
        let (quorum, voters, reassigning) = match describe_quorum(&connection, timeout).await {
            Ok((quorum, voters)) => (Ok(quorum), voters, reassigning(&connection, timeout).await),
            Err(error) if error.kind == ErrorKind::NotAuthorized => return Err(error),
            Err(error) => (Err(error), Vec::new(), Ok(Vec::new())),
        };
        let knows_registrations = reports().any(|(_, report)| report.metadata.is_some());
        let separate = voters.into_iter().filter(|it| !knows_registrations && !brokers.contains_key(&it.node_id));
        let controllers = ask_controllers(session, separate.collect()).await;
        let (levels, is_inside_broker) = (report.identity.levels.clone(), session.client.is_inside_broker());
        // The users of the console rarely have ClusterAction, and each denial would be logged.
        if !is_inside_broker {
            for id in Box::pin(share_coordinators::loading(session, &cluster, timeout)).await {
                if let Some(Ok(report)) = brokers.get_mut(&id) {
                    report.is_loading_coordinators = true;
                }
            }
        }
        Ok(Survey { cluster, levels, brokers, controllers, quorum, reassigning, hidden_topics, is_inside_broker })
    }

    pub fn report(&self, broker: i32) -> Option<&BrokerReport> {
        self.brokers.get(&broker)?.as_ref().ok()
    }

    pub fn reports(&self) -> impl Iterator<Item = (i32, &BrokerReport)> {
        self.brokers.iter().filter_map(|(id, report)| Some((*id, report.as_ref().ok()?)))
    }

    /// The newest metadata among the brokers that run Ottla.
    pub fn metadata(&self) -> Option<&TakeoverMetadata> {
        let of_ottla = self.reports().filter_map(|(_, it)| Some((it.identity.metadata_offset, it.metadata.as_ref()?)));
        of_ottla.max_by_key(|(offset, _)| *offset).map(|(_, metadata)| metadata)
    }

    pub fn level(&self, feature: &str) -> i16 {
        self.levels.get(feature).copied().unwrap_or(0)
    }

    pub fn voters(&self) -> Vec<i32> {
        let mut voters = match &self.quorum {
            Ok(quorum) => quorum.current_voters.iter().map(|voter| voter.replica_id).collect(),
            Err(_) => self.metadata().map(|metadata| metadata.voters.clone()).unwrap_or_default(),
        };
        voters.cold_sort();
        voters
    }

    /// The voters and observers of the metadata log. A node whose disk was replaced may be listed twice.
    pub fn quorum_members(&self) -> impl Iterator<Item = &ReplicaState> {
        self.quorum.iter().flat_map(|quorum| quorum.current_voters.iter().chain(&quorum.observers))
    }

    /// The time of the active controller's response by its own clock, which all timestamps of the quorum are from.
    pub fn controller_time_ms(&self) -> i64 {
        self.quorum_members().map(|member| member.last_fetch_timestamp).max().unwrap_or(0)
    }

    /// Whether a timestamp of the quorum is so recent that its node counts as running.
    pub fn is_recent(&self, timestamp_ms: i64) -> bool {
        timestamp_ms >= 0 && timestamp_ms >= self.controller_time_ms().saturating_sub(VOTER_AWAY_AFTER_MS)
    }
}

fn unreachable(message: &str) -> Error {
    Error { kind: ErrorKind::Unreachable, ..Error::new(message) }
}

/// Updates the client's list of brokers. An older list will do if the broker that is asked has just stopped.
async fn refresh_brokers(session: &Session) -> Result<(), Error> {
    let (clock, has_list) = (&session.env.clock, !session.client.cluster().brokers.is_empty());
    let timeout = if has_list { session.timeout.min(RESPONSE_TIMEOUT) } else { session.timeout };
    let error = tokio::select! { biased;
        refreshed = session.client.metadata(Topics::None) => match refreshed {
            Ok(_) => return Ok(()),
            Err(error @ CallError::Connect { kind: ConnectFailure::Authentication, .. }) => {
                Error { kind: ErrorKind::NotAuthorized, ..error.into() }
            }
            Err(error) => error.into(),
        },
        () = clock.sleep_until(clock.now() + timeout) => unreachable("no broker responds"),
    };
    if has_list { Ok(()) } else { Err(error) }
}

async fn ask_brokers(session: &Session) -> BTreeMap<i32, Result<BrokerReport, Error>> {
    let ids: Vec<i32> = session.client.cluster().brokers.keys().copied().collect();
    let (short, long) = (session.timeout.min(RESPONSE_TIMEOUT), session.timeout);
    // The request times out before the call does, since that closes the connection to a frozen broker.
    let ask = move |connection: Connection| async move { Some(identify(&connection, short * 9 / 10).await) };
    let calls: Vec<_> = ids.iter().map(|id| (*id, ask)).collect();
    let mut identities = session.try_call_each(calls, short).await;
    let (mut outcomes, mut calls) = (BTreeMap::new(), Vec::new());
    for id in ids {
        let error = match identities.remove(&id).map(|outcome| outcome?) {
            Some(Err(error)) => error,
            identity => {
                let ask = |identity| move |it: Connection| async move { Some(report(&it, id, identity, long).await) };
                calls.extend(identity.and_then(Result::ok).map(|identity| (id, ask(identity))));
                unreachable("the request has timed out")
            }
        };
        outcomes.insert(id, Err(error));
    }
    let reports = session.try_call_each(calls, long).await;
    outcomes.extend(reports.into_iter().map(|(id, report)| (id, report.unwrap_or_else(|error| Err(error.into())))));
    outcomes
}

async fn report(
    connection: &Connection,
    id: i32,
    identity: Identity,
    timeout: Duration,
) -> Result<BrokerReport, Error> {
    let metadata = match identity.kind {
        NodeKind::Ottla => match inspect::ask_on(connection, id, &DescribeTakeover {}, timeout).await {
            Err(Error { code: Some(ErrorCode::UnsupportedVersion), .. }) => None,
            metadata => Some(metadata?),
        },
        _ => None,
    };
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    let directories = connection.call_within(&request, 3..=4, timeout).await?;
    Error::check("the cluster", directories.error_code, None)?;
    let (mut topics, mut moving) = (BTreeSet::new(), Vec::new());
    for topic in directories.results.into_iter().flat_map(|directory| directory.topics) {
        let copies = topic.partitions.iter().filter(|partition| partition.is_future_key);
        moving.extend(copies.map(|partition| format!("{}-{}", topic.name, partition.partition_index)));
        topics.insert(topic.name);
    }
    // Both lists fail while any coordinator of the broker is loading. Their filters keep the responses empty.
    let request = ListGroupsRequest { states_filter: vec!["Dead".to_owned()], ..Default::default() };
    let groups = connection.call_within(&request, 4..=5, timeout).await?;
    let request = ListTransactionsRequest { producer_id_filters: vec![i64::MAX], ..Default::default() };
    let transactions = connection.call_within(&request, 0..=1, timeout).await?;
    let is_loading_coordinators = groups.error_code != 0 || transactions.error_code != 0;
    Ok(BrokerReport { identity, metadata, topics, moving, is_loading_coordinators })
}

async fn metadata(
    connection: &Connection,
    topics: Option<Vec<MetadataRequestTopic>>,
    timeout: Duration,
) -> Result<Cluster, Error> {
    let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
    Ok(connection.call_within(&request, 5..=12, timeout).await?.into())
}

/// Returns those of the topics that the caller may not describe. The others have just been deleted or created.
async fn hidden_topics(
    connection: &Connection,
    unlisted: BTreeSet<&String>,
    timeout: Duration,
) -> Result<Vec<String>, Error> {
    if unlisted.is_empty() {
        return Ok(Vec::new());
    }
    let topic = |name: &String| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() };
    let topics = metadata(connection, Some(unlisted.into_iter().map(topic).collect()), timeout).await?.topics;
    Ok(topics.into_iter().filter(|it| it.error == ErrorCode::TopicAuthorizationFailed).map(|it| it.name).collect())
}

async fn describe_quorum(
    connection: &Connection,
    timeout: Duration,
) -> Result<(PartitionData, Vec<describe_quorum_response::Node>), Error> {
    let response = connection.call_within(&quorum::describe_request(), 1..=2, timeout).await?;
    Error::check("the controllers", response.error_code, response.error_message.as_deref())?;
    let quorum = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    let quorum = quorum.ok_or_else(|| Error::new("the response to DescribeQuorum is empty"))?;
    Error::check("the controllers", quorum.error_code, None)?;
    Ok((quorum, response.nodes))
}

async fn reassigning(connection: &Connection, timeout: Duration) -> Result<Vec<String>, Error> {
    let request = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
    let response = connection.call_within(&request, 0..=0, timeout).await?;
    Error::check("the controllers", response.error_code, response.error_message.as_deref())?;
    let names = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |partition| format!("{}-{}", topic.name, partition.partition_index))
    });
    Ok(names.collect())
}

/// Identifies those voters whose listener accepts this client.
async fn ask_controllers(session: &Session, voters: Vec<describe_quorum_response::Node>) -> BTreeMap<i32, Identity> {
    let mut pending = Vec::new();
    for voter in voters {
        let Some(listener) = voter.listeners.first() else { continue };
        let (address, (sender, receiver)) = (Address::new(&listener.host, listener.port), oneshot::channel());
        let (env, options) = (session.env.clone(), session.client.options().clone());
        let task = async move {
            let asking =
                async { identify(&Connection::open(&env, &address, &options).await?, CONTROLLER_TIMEOUT).await };
            tokio::select! { biased;
                identity = Box::pin(asking) => drop(sender.send(identity)),
                () = env.clock.sleep_until(env.clock.now() + CONTROLLER_TIMEOUT) => {}
            }
        };
        session.env.spawn.task("identify controller", Box::pin(task));
        pending.push((voter.node_id, receiver));
    }
    let mut identities = BTreeMap::new();
    for (id, receiver) in pending {
        identities.extend(receiver.await.ok().and_then(Result::ok).map(|identity| (id, identity)));
    }
    identities
}
