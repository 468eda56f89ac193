//! Resolves the subscriptions of a consumer group against the cluster's topics, as input for the assignor.

use std::sync::Arc;

use metadata::{Image, Topic};
use protocol::Uuid;

use super::ConsumerGroup;
use super::assignor::{Assignor, Subscriber, Subscriptions};
use super::member::Member;
use crate::planted_bugs::{Mutant, has};

impl ConsumerGroup {
    /// The assignor that most members prefer. A tie goes to the first in alphabetical order.
    pub fn assignor(&self, default: Assignor) -> Assignor {
        let named = self.members.values().filter_map(|member| member.metadata.server_assignor.as_deref());
        let named: Vec<Assignor> = named.filter_map(Assignor::by_name).collect();
        let votes = |assignor: &Assignor| named.iter().filter(|vote| *vote == assignor).count();
        let most = named.iter().copied().max_by_key(|assignor| (votes(assignor), std::cmp::Reverse(*assignor)));
        most.unwrap_or(default)
    }

    pub(super) fn subscriptions(&self, image: &Image) -> Subscriptions {
        let mut subscriptions = Subscriptions::default();
        for (member_id, member) in self.members.iter() {
            let topics = self.existing_topics_of(member, image);
            let subscriber = Subscriber {
                instance_id: member.metadata.instance_id.clone(),
                topics: topics.iter().map(|topic| Uuid(topic.id.0)).collect(),
                target: match has(Mutant::AssignorForgetsTarget) {
                    true => Arc::new(member.current.assigned.keys().copied().collect()),
                    false => self.target(member_id),
                },
            };
            subscriptions.members.insert(member_id.clone(), subscriber);
            subscriptions.topics.extend(topics.iter().map(|topic| (Uuid(topic.id.0), topic.partitions.len() as i32)));
        }
        subscriptions
    }

    pub fn existing_topics_of(&self, member: &Member, image: &Image) -> Vec<Arc<Topic>> {
        self.topics_of(member).into_iter().filter_map(|name| image.topics.by_name(name).cloned()).collect()
    }
}
