//! Lists what an operator should know before a node is stopped, and what no waiting would change.
use super::nodes::{NodeState, TakeoverNode};
use super::obstacles::possible_voters;
use super::survey::Survey;
use super::{TakeoverStatus, named};
use crate::admin::cluster::min_isrs;
use crate::{Session, Topic};

pub(super) async fn list(
    session: &Session,
    survey: &Survey,
    status: &TakeoverStatus,
    node: Option<i32>,
) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(node) = node {
        notes.extend(pauses(session, survey, node).await);
        if status.quorum.voters.contains(&node) && status.quorum.voters.len() < 3 {
            notes.push(format!(
                "The quorum has no majority while node {node} is stopped, so no leader is elected until it is back."
            ));
        }
    }
    notes.extend(named(possible_voters(survey, &status.nodes)).map(|ids| {
        format!("These controllers are no voters: {ids}. `ottla cluster voter add` gives the quorum a third one.")
    }));
    let lacks_leaderships = |it: &&TakeoverNode| {
        it.state == NodeState::Up && it.counts.replicas_out_of_sync == 0 && it.counts.preferred_leaders_missing > 0
    };
    notes.extend(named(status.nodes.iter().filter(lacks_leaderships).map(|it| it.id)).map(|ids| {
        format!(
            "These brokers do not lead all partitions that prefer them: {ids}. The controller's next leader rebalance \
             changes that, and `ottla takeover wait --elect` does at once."
        )
    }));
    notes.extend(named(status.nodes.iter().filter(|it| it.is_left_behind()).map(|it| it.id)).map(|ids| {
        format!(
            "These nodes are down, and have neither replicas nor a vote: {ids}. If they are gone for good, \
             `ottla takeover finish --unregister` removes their registrations."
        )
    }));
    notes
}

/// Names the partitions that have too few replicas to go on without this broker.
async fn pauses(session: &Session, survey: &Survey, node: i32) -> Vec<String> {
    let is_hosted = |topic: &&Topic| topic.partitions.iter().any(|partition| partition.replicas.contains(&node));
    let topics: Vec<&Topic> = survey.cluster.topics.iter().filter(is_hosted).collect();
    let min_isrs = min_isrs(&session.for_optional_request(), &topics).await.unwrap_or_default();
    let (mut offline, mut read_only, mut unknown) = (Vec::new(), Vec::new(), Vec::new());
    for (topic, partition) in survey.cluster.partitions().filter(|(_, it)| it.replicas.contains(&node)) {
        let list = match (partition.replicas.len(), min_isrs.get(&topic.name)) {
            (1, _) => &mut offline,
            (replicas, Some(min_isr)) if replicas <= *min_isr => &mut read_only,
            (_, Some(_)) => continue,
            (_, None) => &mut unknown,
        };
        list.push(format!("{}-{}", topic.name, partition.index));
    }
    let notes = [
        (offline, "have one replica, and are offline"),
        (read_only, "have no more replicas than min.insync.replicas, and refuse writes with acks=all"),
        (unknown, "have a min.insync.replicas that this client cannot read, and may refuse writes"),
    ];
    let note = |(partitions, what): (Vec<String>, &str)| {
        Some(format!("These partitions {what} while node {node} is stopped: {}.", named(partitions)?))
    };
    notes.into_iter().filter_map(note).collect()
}
