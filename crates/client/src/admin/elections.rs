//! Preferred and unclean leader elections, with ElectLeaders.
use protocol::ErrorCode;
use protocol::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use record::TopicPartition;
use serde::Serialize;

use super::balancing::check_controller_response;
use crate::request_routing::by_topic;
use crate::{Error, Partition, Session, Topic, Topics};

/// A partition that needs an election, with its replicas on brokers that are running and on those that are not.
#[derive(Serialize)]
pub struct Election {
    pub topic: String,
    pub partition: i32,
    pub leader: Option<i32>,
    pub running: Vec<i32>,
    pub away: Vec<i32>,
    /// The preferred leader. In an unclean election it is `None`, since the controller compares the logs.
    pub new_leader: Option<i32>,
}

/// The controller rejects an ElectLeaders request with more than 10,000 partitions.
pub const PARTITIONS_PER_REQUEST_MAX: usize = 5_000;

/// Finds the partitions that need an unclean or a preferred election. Empty `topics` or `indexes` stand for all.
pub async fn plan(
    session: &Session,
    topics: &[String],
    indexes: &[i32],
    unclean: bool,
) -> Result<Vec<Election>, Error> {
    let cluster = session.client.metadata(Topics::All).await?;
    for name in topics {
        let unknown = |what: &str| Error::from_code(what, ErrorCode::UnknownTopicOrPartition.code(), None);
        let topic = cluster.topic(name).ok_or_else(|| unknown(name))?;
        if let Some(index) = indexes.iter().find(|it| topic.partitions.iter().all(|known| known.index != **it)) {
            return Err(unknown(&format!("{name}-{index}")));
        }
    }
    let is_due = |(topic, partition): &(&Topic, &Partition)| {
        (topics.is_empty() || topics.contains(&topic.name))
            && (indexes.is_empty() || indexes.contains(&partition.index))
            && if unclean { partition.leader < 0 } else { partition.replicas.first() != Some(&partition.leader) }
    };
    let election = |(topic, partition): (&Topic, &Partition)| {
        let (running, away) = partition.replicas.iter().partition(|replica| cluster.brokers.contains_key(replica));
        let leader = Some(partition.leader).filter(|leader| *leader >= 0);
        let new_leader = partition.replicas.first().copied().filter(|_| !unclean);
        Election { topic: topic.name.clone(), partition: partition.index, leader, running, away, new_leader }
    };
    Ok(cluster.partitions().filter(is_due).map(election).collect())
}

/// Runs the elections, and returns the errors of those that fail. An election that finds no eligible leader is retried,
/// because a new controller needs a heartbeat from each broker before it knows their logs.
pub async fn execute(session: &Session, plan: &[Election], unclean: bool) -> Result<Vec<Error>, Error> {
    let mut errors = Vec::new();
    for chunk in plan.chunks(PARTITIONS_PER_REQUEST_MAX) {
        let mut pending: Vec<_> = chunk.iter().map(|it| TopicPartition::new(it.topic.as_str(), it.partition)).collect();
        let deadline = session.deadline();
        while !pending.is_empty() {
            let topic = |topic, partitions| TopicPartitions { topic, partitions, ..Default::default() };
            let request = ElectLeadersRequest {
                election_type: i8::from(unclean),
                topic_partitions: Some(by_topic(&std::mem::take(&mut pending), |one| one.partition, topic)),
                timeout_ms: session.timeout_ms(),
                ..Default::default()
            };
            let send = || async {
                let response = session.client.controller().await?.call_within(&request, 1..=2, session.timeout).await?;
                check_controller_response(response.error_code, None).map(|()| response)
            };
            let response = session.across_restarts(send).await?;
            let mut may_retry = None;
            for topic in response.replica_election_results {
                for result in topic.partition_result {
                    let partition = TopicPartition::new(topic.topic.as_str(), result.partition_id);
                    let error =
                        Error::from_code(&partition.to_string(), result.error_code, result.error_message.as_deref());
                    match error.code {
                        Some(ErrorCode::None | ErrorCode::ElectionNotNeeded) => {}
                        Some(ErrorCode::EligibleLeadersNotAvailable) => {
                            if may_retry.is_none() {
                                may_retry = Some(session.backoff(deadline).await);
                            }
                            match may_retry {
                                Some(true) => pending.push(partition),
                                _ => errors.push(error.hint("start a broker that has a replica of it")),
                            }
                        }
                        Some(ErrorCode::PreferredLeaderNotAvailable) => {
                            errors.push(
                                error.hint("its first replica must run, be in the ISR, and not be in maintenance"),
                            );
                        }
                        _ => errors.push(error),
                    }
                }
            }
        }
    }
    Ok(errors)
}
