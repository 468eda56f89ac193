//! Downgrades a consumer group to a classic group once no member uses the consumer protocol. The members' target
//! assignments become their classic assignments, and usually a rebalance follows.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::runtime::{Now, Step};
use metadata::Image;

use super::consumer_protocol::write_assignment;
use crate::group::classic::{ClassicGroup, GroupContext, Member as ClassicMember, Protocol};
use crate::group::consumer::ConsumerGroup;
use crate::group::consumer::member::Member;
use crate::group::consumer::record_helpers::GroupDraft;
use crate::group::{GroupConfig, Groups};

impl ConsumerGroup {
    /// Whether the group must be downgraded to a classic group once the `leaving` members are removed.
    pub fn downgrades_without(&self, leaving: &BTreeSet<Arc<str>>, config: &GroupConfig) -> bool {
        let mut staying =
            self.members.iter().filter(|(id, _)| !leaving.contains(*id)).map(|(_, member)| member).peekable();
        staying.peek().is_some()
            && staying.all(|member| member.classic().is_some())
            && config.consumer.migration.downgrades()
            && self.members.len() - leaving.len() <= config.members_max
    }

    /// Whether the group must be downgraded when a classic member replaces the static member `replaced`.
    pub fn downgrades_on_replacing(&self, replaced: &Arc<str>, config: &GroupConfig) -> bool {
        let speaks_classic = |(id, member): (&Arc<str>, &Arc<Member>)| member.classic().is_some() != (id == replaced);
        self.members.iter().all(speaks_classic)
            && config.consumer.migration.downgrades()
            && self.members.len() <= config.members_max
    }

    /// Builds the classic group that replaces this one, giving each remaining member its target assignment.
    fn to_classic<T>(
        &self,
        group_id: &str,
        leaving: &BTreeSet<Arc<str>>,
        epoch: i32,
        image: &Image,
        now: Now,
    ) -> ClassicGroup<T> {
        let staying = self.members.iter().filter(|(id, _)| !leaving.contains(*id));
        let members = staying.filter_map(|(id, member)| classic_member(id, member));
        let mut group = ClassicGroup::of_consumers(Arc::from(group_id), epoch, members.collect(), now.wall_ms);
        let protocol = group.protocol_name.clone().unwrap_or_default();
        for member in group.members.values_mut() {
            member.assignment = write_assignment(&*self.target(&member.id), &member.metadata(&protocol), image);
        }
        group
    }
}

impl GroupDraft<'_> {
    /// Deletes the consumer group, and writes a classic group instead. `generation` is the previous group epoch.
    pub fn downgrade<T>(
        mut self,
        leaving: &BTreeSet<Arc<str>>,
        generation: i32,
        image: &Image,
        now: Now,
        step: &mut Step<Groups<T>>,
    ) -> ClassicGroup<T> {
        let classic = self.to_classic(self.group_id(), leaving, generation, image, now);
        self.delete();
        self.commit(step);
        let members = classic.members.values();
        let assignments = members.map(|member| (member.id.clone(), member.assignment.clone())).collect();
        step.record(classic.to_record(&assignments));
        classic
    }
}

impl<T> Groups<T> {
    /// Starts the classic session timers of a downgraded group, and keeps the group until its record is applied.
    pub(in crate::group::consumer) fn continue_as_classic(
        &mut self,
        mut classic: ClassicGroup<T>,
        rebalance: Option<&str>,
        now: Now,
        step: &mut Step<Self>,
    ) {
        tracing::info!(group = &*classic.id, generation = classic.generation, "downgrading the consumer group");
        let (config, rng, timers) = (&self.config, &*self.rng, &mut self.timers);
        let rebalances = &mut self.rebalances;
        let mut context = GroupContext { config, group: &mut classic, now, rebalances, rng, step, timers };
        for member_id in context.group.members.keys().cloned().collect::<Vec<_>>() {
            context.extend_session(&member_id);
        }
        if let Some(reason) = rebalance {
            context.prepare_rebalance(reason);
        }
        self.downgraded = Some(classic);
    }
}

fn classic_member<T>(id: &Arc<str>, member: &Member) -> Option<ClassicMember<T>> {
    let (metadata, classic) = (&member.metadata, member.classic()?);
    let protocols = classic.supported_protocols.iter();
    let protocols =
        protocols.map(|protocol| Protocol { name: protocol.name.clone(), metadata: protocol.metadata.clone() });
    Some(ClassicMember {
        id: id.clone(),
        instance_id: metadata.instance_id.clone(),
        client_id: metadata.client_id.clone(),
        client_host: metadata.client_host.clone(),
        rebalance_timeout_ms: metadata.rebalance_timeout_ms,
        session_timeout_ms: classic.session_timeout_ms,
        protocols: protocols.collect(),
        assignment: Default::default(),
        awaiting_join: None,
        awaiting_sync: None,
        is_new: false,
    })
}
