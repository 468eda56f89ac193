//! The server-side assignors: pure functions from the subscriptions and the previous target assignment to the next one.
//! They do not depend on epochs or on current assignments.

mod range;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Uuid;

use super::member::Partitions;

/// The server-side assignors that members can select with `group.remote.assignor`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Assignor {
    /// Gives each member a contiguous range of each topic, which co-partitions topics with equal partition counts.
    Range,
    /// Spreads partitions evenly, with as few moves as possible.
    Uniform,
}

impl Assignor {
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Range => "range",
            Assignor::Uniform => "uniform",
        }
    }

    pub fn by_name(name: &str) -> Option<Assignor> {
        [Assignor::Range, Assignor::Uniform].into_iter().find(|assignor| assignor.name() == name)
    }

    pub(super) fn assign(self, group: &Subscriptions) -> Targets {
        match self {
            Assignor::Range => range::assign(group),
            Assignor::Uniform => uniform::assign(group),
        }
    }
}

pub(super) type Targets = BTreeMap<Arc<str>, Partitions>;

/// The input of an assignor.
#[derive(Clone, Debug, Default)]
pub(super) struct Subscriptions {
    pub members: BTreeMap<Arc<str>, Subscriber>,
    /// The partition count of each subscribed topic. All of these topics exist.
    pub topics: BTreeMap<Uuid, i32>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Subscriber {
    pub instance_id: Option<String>,
    /// The member's subscribed topics, a subset of [`Subscriptions::topics`].
    pub topics: Arc<BTreeSet<Uuid>>,
    pub target: Arc<Partitions>,
}

impl Subscriptions {
    /// The subscribers of each topic, in order. Each topic has at least one.
    fn subscribers(&self) -> BTreeMap<Uuid, Vec<&Arc<str>>> {
        let mut subscribers: BTreeMap<Uuid, Vec<&Arc<str>>> = BTreeMap::new();
        for (member_id, member) in &self.members {
            member.topics.iter().for_each(|topic| subscribers.entry(*topic).or_default().push(member_id));
        }
        subscribers
    }

    /// An empty target assignment for every member.
    fn nothing_assigned(&self) -> Targets {
        self.members.keys().map(|member_id| (member_id.clone(), Partitions::new())).collect()
    }
}

#[cfg(test)]
mod tests;
