//! Why partitions have no leader: which running replicas cannot be elected, for which brokers the controller waits, and
//! which command ends the wait.
use std::collections::{BTreeMap, BTreeSet};

use client::{Cluster, Partition, Topic};
use protocol::describe_topic_partitions_request::{Cursor, DescribeTopicPartitionsRequest, TopicRequest};
use serde_json::json;

use super::Problem;
use crate::connect::Session;
use crate::failure::Failure;

/// The eligible leader replicas (KIP-966) of partitions that have no leader.
type Eligible = BTreeMap<(String, i32), Vec<i32>>;

/// The problems "replicas that cannot be elected" and "elections that wait".
pub async fn check(session: &Session, cluster: &Cluster) -> [Problem; 2] {
    // A broker that cannot describe the ELR belongs to a cluster that has none.
    let eligible = eligible(session, cluster).await.unwrap_or_default();
    let runs = |broker: &&i32| cluster.brokers.contains_key(broker);
    let (mut unelectable, mut electable, mut absent) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (topic, partition) in partitions(cluster) {
        let is_leaderless = partition.leader < 0;
        let elr = is_leaderless.then(|| eligible.get(&(topic.name.clone(), partition.index))).flatten();
        for broker in partition.replicas.iter().filter(runs) {
            let is_eligible = partition.isr.contains(broker) || elr.is_some_and(|elr| elr.contains(broker));
            if partition.offline.contains(broker) || is_leaderless && !is_eligible {
                unelectable.push(format!("{}-{}@{broker}", topic.name, partition.index));
            }
        }
        if is_leaderless && partition.replicas.iter().any(|broker| runs(&broker)) {
            electable.push((&*topic.name, partition.index));
            absent.extend(&partition.offline);
        }
    }
    let mut unelectable = Problem::list("replicas_unelectable", "replicas that cannot be elected", unelectable);
    unelectable.remedy = Some(
        "A replica (PARTITION@BROKER) cannot be elected while it may lack acknowledged records, or while its log directory \
         is offline or being refilled. It becomes electable when it has caught up with a leader."
            .to_owned(),
    );
    [unelectable, waiting(&electable, &absent)]
}

/// Partitions without a leader to which a running replica could give one.
fn waiting(partitions: &[(&str, i32)], absent: &BTreeSet<i32>) -> Problem {
    let command = match partitions {
        [] => None,
        [(topic, index)] => Some(format!("ottla partition elect {topic} --partition {index} --unclean")),
        _ => Some("ottla partition elect --all --unclean".to_owned()),
    };
    let brokers = absent.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
    let remedy = command.as_ref().filter(|_| !absent.is_empty()).map(|command| {
        format!(
            "The election waits for the replicas on broker {brokers}. A running replica that has every acknowledged record is \
             elected after ottla.leader.election.wait.ms (15 s). If there is none, bring those replicas back, or give up the \
             records that only they have:\n  {command}"
        )
    });
    Problem {
        key: "elections_waiting",
        json: json!(
            command
                .as_ref()
                .map(|command| json!({ "partitions": partitions.len(), "brokers": absent, "command": command }))
        ),
        count: partitions.len(),
        title: "elections that wait for brokers",
        which: brokers,
        remedy: remedy
            .or_else(|| command.map(|command| format!("If no leader is elected within seconds:\n  {command}"))),
    }
}

fn partitions(cluster: &Cluster) -> impl Iterator<Item = (&Topic, &Partition)> {
    cluster.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
}

async fn eligible(session: &Session, cluster: &Cluster) -> Result<Eligible, Failure> {
    let leaderless = partitions(cluster).filter(|(_, partition)| partition.leader < 0);
    let names: BTreeSet<&String> = leaderless.map(|(topic, _)| &topic.name).collect();
    let topics = names.into_iter().map(|name| TopicRequest { name: name.clone(), ..Default::default() }).collect();
    let mut request = DescribeTopicPartitionsRequest { topics, ..Default::default() };
    let (mut eligible, deadline) = (Eligible::new(), session.deadline());
    while !request.topics.is_empty() && session.env.clock.now() < deadline {
        let response = session.client.any().await?.call_within(&request, 0..=0, session.timeout).await?;
        for topic in response.topics {
            for partition in topic.partitions {
                let id = (topic.name.clone().unwrap_or_default(), partition.partition_index);
                eligible.insert(id, partition.eligible_leader_replicas.unwrap_or_default());
            }
        }
        let Some(next) = response.next_cursor else { break };
        request.cursor =
            Some(Cursor { topic_name: next.topic_name, partition_index: next.partition_index, ..Default::default() });
    }
    Ok(eligible)
}
