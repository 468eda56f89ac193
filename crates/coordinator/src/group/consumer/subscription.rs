//! Resolves the subscriptions of a consumer group against the cluster's topics, as input for the assignor.

use std::collections::BTreeSet;
use std::sync::Arc;

use metadata::{Image, Topic};
use planted_bugs::planted;
use protocol::Uuid;

use super::ConsumerGroup;
use super::assignor::{Assignor, Subscriber, Subscriptions};
use super::member::Member;

impl ConsumerGroup {
    /// The assignor that most members prefer. A tie goes to the first in alphabetical order.
    pub fn assignor(&self, default: Assignor) -> Assignor {
        let votes = &self.counts.assignors;
        let most = votes.keys().copied().max_by_key(|assignor| (votes.of(assignor), std::cmp::Reverse(*assignor)));
        most.unwrap_or(default)
    }

    pub(super) fn subscriptions(&self, image: &Image) -> Subscriptions {
        let mut subscriptions = Subscriptions::default();
        let mut previous: Option<(&Member, Arc<BTreeSet<Uuid>>)> = None;
        let mut members = Vec::with_capacity(self.members.len());
        for (member_id, member) in self.members.iter() {
            // Most groups have one subscription, whose topics are then looked up only once.
            let topics = match previous.take().filter(|(other, _)| other.has_subscription_of(member)) {
                Some((_, topics)) => topics,
                None => {
                    let topics = self.existing_topics_of(member, image);
                    subscriptions.topics.extend(topics.iter().map(|it| (Uuid(it.id.0), it.partitions.len() as i32)));
                    Arc::new(topics.iter().map(|topic| Uuid(topic.id.0)).collect())
                }
            };
            previous = Some((member, topics.clone()));
            let target = self.target(member_id);
            planted!(AssignorForgetsTarget => let target = Arc::new(member.current.assigned.keys().copied().collect()));
            let subscriber = Subscriber { instance_id: member.metadata.instance_id.clone(), topics, target };
            members.push((member_id.clone(), subscriber));
        }
        Subscriptions { members: members.into_iter().collect(), ..subscriptions }
    }

    pub fn existing_topics_of(&self, member: &Member, image: &Image) -> Vec<Arc<Topic>> {
        self.topics_of(member).into_iter().filter_map(|name| image.topics.by_name(name).cloned()).collect()
    }
}
