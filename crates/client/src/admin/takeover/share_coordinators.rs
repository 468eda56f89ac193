//! Finds the share coordinators that are still loading. No request lists them, so each partition of their topic is asked
//! for the state of a group that does not exist. That needs ClusterAction; without it, nothing is found.
use std::collections::BTreeMap;
use std::time::Duration;

use env::collections::Collect;
use protocol::ErrorCode;
use protocol::read_share_group_state_summary_request::{
    PartitionData, ReadShareGroupStateSummaryRequest, ReadStateSummaryData,
};

use crate::{Cluster, Connection, Session, Topic};

const STATE_TOPIC: &str = "__share_group_state";
const GROUP: &str = "ottla-takeover-wait";
/// So many keys are tried for each partition of the state topic, of which one is enough.
const KEYS_PER_PARTITION: usize = 100;

/// Returns the brokers that lead a partition of the state topic, and do not serve it yet.
pub(super) async fn loading(session: &Session, cluster: &Cluster, timeout: Duration) -> Vec<i32> {
    let Some(topic) = cluster.topics.iter().find(|topic| topic.name == STATE_TOPIC) else { return Vec::new() };
    let ask = |(leader, request): (i32, ReadShareGroupStateSummaryRequest)| {
        let call =
            move |connection: Connection| async move { connection.call_within(&request, 0..=1, timeout).await.ok() };
        (leader, call)
    };
    let calls: Vec<_> = requests(topic).into_iter().map(ask).collect();
    let not_yet = [ErrorCode::CoordinatorLoadInProgress.code(), ErrorCode::NotCoordinator.code()];
    let mut loading = Vec::new();
    for (id, outcome) in session.try_call_each(calls, timeout).await {
        // A broker that does not respond is an obstacle already.
        let Ok(response) = outcome else { continue };
        if response.results.iter().flat_map(|it| &it.partitions).any(|it| not_yet.contains(&it.error_code)) {
            loading.push(id);
        }
    }
    loading
}

/// The request for each leader, with one key for each partition that it leads.
fn requests(topic: &Topic) -> BTreeMap<i32, ReadShareGroupStateSummaryRequest> {
    let count = topic.partitions.len();
    let mut unasked: BTreeMap<i32, i32> = topic.partitions.iter().map(|it| (it.index, it.leader)).collect_map();
    let mut asked = BTreeMap::<i32, Vec<PartitionData>>::new();
    for partition in (0..).take(count * KEYS_PER_PARTITION) {
        let hash = protocol::hash_code(&format!("{GROUP}:{}:{partition}", topic.id));
        if let Some(leader) = unasked.remove(&(hash.checked_abs().unwrap_or(0) % count as i32)).filter(|id| *id >= 0) {
            asked.entry(leader).or_default().push(PartitionData { partition, leader_epoch: -1, ..Default::default() });
        }
    }
    let request = |(leader, partitions)| {
        let topics = vec![ReadStateSummaryData { topic_id: topic.id, partitions, ..Default::default() }];
        (leader, ReadShareGroupStateSummaryRequest { group_id: GROUP.to_owned(), topics, ..Default::default() })
    };
    asked.into_iter().map(request).collect_map()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Partition;

    #[test]
    fn each_partition_that_has_a_leader_is_asked_once_and_there() {
        let leader_of = |index: i32| index % 4 - 1;
        let partition = |index| {
            let (isr, offline, replicas) = Default::default();
            Partition {
                error: ErrorCode::None,
                index,
                isr,
                leader: leader_of(index),
                leader_epoch: 0,
                offline,
                replicas,
            }
        };
        let (id, partitions) = (protocol::Uuid([7; 16]), (0..50).map(partition).collect());
        let topic = Topic { error: ErrorCode::None, id, is_internal: true, name: STATE_TOPIC.into(), partitions };
        let mut reached = Vec::new();
        for (leader, request) in requests(&topic) {
            for asked in &request.topics[0].partitions {
                let key = format!("{}:BwcHBwcHBwcHBwcHBwcHBw:{}", request.group_id, asked.partition);
                reached.push((protocol::hash_code(&key).abs() % 50, leader));
            }
        }
        reached.sort_unstable();
        let led = (0..50).map(|index| (index, leader_of(index))).filter(|(_, leader)| *leader >= 0);
        assert_eq!(reached, led.collect::<Vec<_>>());
    }
}
