//! Lists what must change before any node may be stopped. The rule is the same for every node, and stricter than that of
//! the maintenance lease: all nodes run and all ISRs are full, because the node that was replaced last is new to its work.
use protocol::describe_quorum_response::ReplicaState;
use schemars::JsonSchema;
use serde::Serialize;

use super::identity::NodeKind;
use super::nodes::{ControllerRole, NodeState, TakeoverNode};
use super::survey::Survey;
use super::{KRAFT_VERSION, named};
use crate::Partition;

#[derive(Clone, Debug, JsonSchema, Serialize)]
pub struct Obstacle {
    pub cause: ObstacleCause,
    pub message: String,
}

#[derive(Clone, Copy, Debug, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ObstacleCause {
    CoordinatorLoading,
    MetadataLag,
    Moving,
    NoController,
    NoLeader,
    NodeDown,
    NotAuthorized,
    OutOfSync,
    Unelectable,
    /// The console cannot ask Kafka's brokers on behalf of its user.
    Unverified,
    VoterBehind,
}

#[derive(Default)]
struct Obstacles(Vec<Obstacle>);

pub(super) fn list(survey: &Survey, nodes: &[TakeoverNode]) -> Vec<Obstacle> {
    let mut obstacles = Obstacles::default();
    obstacles.check_brokers(survey, nodes);
    obstacles.check_quorum(survey, nodes);
    obstacles.check_partitions(survey);
    obstacles.0
}

/// The controllers that may be about to become the third voter. A voter with a new directory leaves the quorum before it
/// joins it again, and may die in between. A quorum of three then has no voter to spare.
pub(super) fn possible_voters(survey: &Survey, nodes: &[TakeoverNode]) -> Vec<i32> {
    // Without a broker that runs Ottla, such a node has no known role.
    let may_join = |it: &&TakeoverNode| {
        let is_observer = it.controller == Some(ControllerRole::Observer);
        it.roles.is_empty() || is_observer && (it.state != NodeState::Down || it.kind == NodeKind::Ottla)
    };
    let is_short = survey.voters().len() == 2 && survey.level(KRAFT_VERSION) > 0;
    nodes.iter().filter(|it| is_short && may_join(it)).map(|node| node.id).collect()
}

impl Obstacles {
    fn add(&mut self, cause: ObstacleCause, message: String) {
        self.0.push(Obstacle { cause, message });
    }

    /// Adds an obstacle if there are any `items`, whose names take the place of `{}` in the sentence.
    fn add_all(&mut self, cause: ObstacleCause, sentence: &str, items: impl IntoIterator<Item = impl ToString>) {
        self.0.extend(named(items).map(|names| Obstacle { cause, message: sentence.replace("{}", &names) }));
    }

    fn check_brokers(&mut self, survey: &Survey, nodes: &[TakeoverNode]) {
        let mut unverified = Vec::new();
        for node @ TakeoverNode { id, .. } in nodes.iter().filter(|node| node.is_broker()) {
            let message = match survey.brokers.get(id) {
                _ if node.address.is_none() && node.is_left_behind() => continue,
                _ if node.address.is_none() => format!("Broker {id} is down, or has not been unfenced yet."),
                Some(Ok(_)) => continue,
                Some(Err(_)) if node.state == NodeState::Up && node.kind == NodeKind::Kafka => {
                    unverified.push(id);
                    continue;
                }
                Some(Err(error)) => format!("Broker {id} does not respond: {error}."),
                None => format!("Broker {id} has only just been unfenced."),
            };
            self.add(ObstacleCause::NodeDown, message);
        }
        let sentence = "The console cannot ask Kafka's brokers ({}) on your behalf. `ottla takeover wait` can.";
        self.add_all(ObstacleCause::Unverified, sentence, unverified);
        let loading = survey.reports().filter(|(_, report)| report.is_loading_coordinators).map(|(id, _)| id);
        let sentence = "Group, share or transaction coordinators are still loading on these brokers: {}.";
        self.add_all(ObstacleCause::CoordinatorLoading, sentence, loading);
    }

    fn check_quorum(&mut self, survey: &Survey, nodes: &[TakeoverNode]) {
        let quorum = match &survey.quorum {
            Ok(quorum) => quorum,
            Err(error) => {
                return self.add(ObstacleCause::NoController, format!("No active controller responds: {error}."));
            }
        };
        let is_caught_up = |member: &ReplicaState| survey.is_recent(member.last_caught_up_timestamp);
        for voter @ ReplicaState { replica_id: id, .. } in &quorum.current_voters {
            let has_other_directory = quorum.observers.iter().any(|observer| {
                observer.replica_id == *id && observer.last_fetch_timestamp > voter.last_fetch_timestamp
            });
            let metadata = survey.report(*id).and_then(|report| report.metadata.as_ref());
            let message = if has_other_directory {
                format!(
                    "Node {id} runs on another directory than its voter. Ottla replaces the voter by itself; for Kafka, \
                     run `ottla cluster voter remove {id}` and `ottla cluster voter add`."
                )
            } else if !survey.is_recent(voter.last_fetch_timestamp) {
                format!("Voter {id} does not fetch the metadata log.")
            } else if !is_caught_up(voter) || metadata.is_some_and(|metadata| metadata.withholds_vote) {
                format!("Voter {id} has not caught up with the metadata log.")
            } else {
                continue;
            };
            self.add(ObstacleCause::VoterBehind, message);
        }
        let follows = |id: &i32| survey.quorum_members().any(|it| it.replica_id == *id && is_caught_up(it));
        // One that has caught up may be meant to stay an observer, so `wait` gives it only some time to join.
        let joining = possible_voters(survey, nodes).into_iter().filter(|id| !follows(id));
        let sentence = "The quorum has only two voters, and these controllers are not among them: {}. Start them, and if \
                        they do not join by themselves, run `ottla cluster voter add`.";
        self.add_all(ObstacleCause::VoterBehind, sentence, joining);
        let brokers = nodes.iter().filter(|it| it.is_broker() && it.state == NodeState::Up && !it.is_voter());
        let behind = brokers.map(|node| node.id).filter(|id| !follows(id));
        self.add_all(ObstacleCause::MetadataLag, "These brokers have not caught up with the metadata log: {}.", behind);
    }

    fn check_partitions(&mut self, survey: &Survey) {
        let sentence = "These topics cannot be checked, because this client may not describe them: {}. Allow it Describe \
                        on all topics.";
        self.add_all(ObstacleCause::NotAuthorized, sentence, &survey.hidden_topics);
        let partitions = |has_problem: &dyn Fn(&Partition) -> bool| -> Vec<String> {
            let found = survey.cluster.partitions().filter(|(_, partition)| has_problem(partition));
            found.map(|(topic, partition)| format!("{}-{}", topic.name, partition.index)).collect()
        };
        self.add_all(ObstacleCause::NoLeader, "These partitions have no leader: {}.", partitions(&|it| it.leader < 0));
        let is_short = |it: &Partition| it.leader >= 0 && it.replicas.iter().any(|id| !it.isr.contains(id));
        self.add_all(ObstacleCause::OutOfSync, "These partitions are under-replicated: {}.", partitions(&is_short));
        let is_unelectable =
            |it: &Partition| it.offline.iter().any(|id| it.isr.contains(id) && survey.cluster.brokers.contains_key(id));
        let sentence = "These partitions have an in-sync replica that cannot be elected, because its log directory is not \
                        registered yet or is offline: {}.";
        self.add_all(ObstacleCause::Unelectable, sentence, partitions(&is_unelectable));
        match &survey.reassigning {
            Ok(moving) => self.add_all(ObstacleCause::Moving, "These partitions are being reassigned: {}.", moving),
            Err(error) => {
                self.add(ObstacleCause::NoController, format!("The reassignments cannot be listed: {error}."))
            }
        }
        let moving = survey.reports().flat_map(|(_, report)| &report.moving);
        self.add_all(ObstacleCause::Moving, "These partitions are moving to another log directory: {}.", moving);
    }
}
