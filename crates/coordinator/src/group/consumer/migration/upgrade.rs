//! Turns a running classic group into a consumer group when the first member speaks the consumer protocol. The others
//! keep what they have, and are called to join again once there is a target for them.

use machine::Step;
use metadata::Image;
use protocol::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupMemberMetadataValue,
};
use protocol::{ErrorCode, Uuid};

use super::consumer_protocol::{Subscription, UnreadableAssignment, read_assignment};
use crate::group::Groups;
use crate::group::classic::{ClassicGroup, Member as ClassicMember};
use crate::group::consumer::config::ConsumerGroupConfig;
use crate::group::consumer::member::{AssignedPartitions, CurrentAssignment, Partitions};
use crate::group::consumer::record::ConsumerChange;
use crate::group::consumer::record_helpers::GroupDraft;
use crate::group::modern::{HeartbeatError, MemberState, hash_topics};
use crate::planted_bugs::{Mutant, has};

// Why a classic group stays one. The error code is always the same, so only the text tells.
const BY_POLICY: &str = "online upgrade is disabled";
const NOT_CONSUMERS: &str = "the group does not use the consumer embedded protocol";
const TOO_LARGE: &str = "the group size exceeds the consumer group maximum size";
const MALFORMED: &str = "the embedded consumer protocol is malformed";
const CUSTOM_ASSIGNOR: &str = "an unsupported custom assignor is in use. Please refer to the documentation or switch to a \
     default assignor before re-attempting the upgrade";

impl GroupDraft<'_> {
    /// Makes the group out of a classic one with members. The caller must write that group's tombstone in the same
    /// step.
    pub fn upgrade<T>(
        &mut self,
        classic: &mut ClassicGroup<T>,
        config: &ConsumerGroupConfig,
        image: &Image,
        step: &mut Step<Groups<T>>,
    ) -> Result<(), HeartbeatError> {
        let stays = match () {
            () if !config.migration.upgrades() => Some(BY_POLICY),
            () if !classic.uses_consumer_protocol() => Some(NOT_CONSUMERS),
            () if classic.members.len() > config.members_max => Some(TOO_LARGE),
            () => None,
        };
        if let Some(why) = stays {
            return Err(HeartbeatError::UpgradeRefused(why));
        }
        // As in Kafka the members join again even if the group turns out to be unreadable. That does no harm.
        let waiting = classic.take_waiting(ErrorCode::RebalanceInProgress);
        waiting.into_iter().for_each(|(handle, answer)| step.respond(handle, answer));
        let classic = &*classic;
        let members = classic.members.values();
        let read = members.map(|member| read(classic, member, image).map(|read| (&*member.id, read)));
        let read = read.collect::<Result<Vec<_>, _>>().map_err(HeartbeatError::UpgradeRefused)?;
        for (member_id, (metadata, _)) in &read {
            let (member_id, value) = ((*member_id).to_owned(), Some(metadata.clone()));
            self.write(ConsumerChange::Member { member_id, value });
        }
        self.write_group(classic.generation, hash_topics(self.subscribed_topics(), image));
        for (member_id, (_, assigned)) in &read {
            self.write_target(member_id, assigned);
        }
        self.write_target_epoch(0); // The next target need not wait.
        for (member_id, (_, assigned)) in &read {
            let epoch = classic.generation;
            let assigned = assigned.iter().map(|partition: &(Uuid, i32)| (*partition, epoch)).collect();
            let (state, revoking) = (MemberState::Stable, AssignedPartitions::new());
            self.write_current_assignment(
                member_id,
                &CurrentAssignment { epoch, previous_epoch: epoch, state, assigned, revoking },
            );
        }
        Ok(())
    }
}

fn read<T>(
    classic: &ClassicGroup<T>,
    member: &ClassicMember<T>,
    image: &Image,
) -> Result<(ConsumerGroupMemberMetadataValue, Partitions), &'static str> {
    // A member that has joined since the protocol was chosen need not support it, and in the first rebalance there is
    // none yet.
    let chosen = classic.protocol_name.as_deref().filter(|name| member.supports(name));
    let protocol = chosen.or_else(|| member.protocols.first().map(|protocol| protocol.name.as_str()));
    let subscription = protocol.and_then(|protocol| Subscription::read(&member.metadata(protocol), image));
    let subscription = subscription.ok_or(MALFORMED)?;
    let assigned = read_assignment(&member.assignment, image).map_err(|error| match error {
        UnreadableAssignment::HasUserData => CUSTOM_ASSIGNOR,
        UnreadableAssignment::Malformed => MALFORMED,
    })?;
    let assigned = if has(Mutant::UpgradeForgetsAssignments) { Partitions::new() } else { assigned };
    let protocols = member.protocols.iter().map(|protocol| ClassicProtocol {
        name: protocol.name.clone(),
        metadata: protocol.metadata.clone(),
        ..Default::default()
    });
    let metadata = ConsumerGroupMemberMetadataValue {
        instance_id: member.instance_id.clone(),
        rack_id: subscription.rack_id,
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: sorted(subscription.topics),
        subscribed_topic_regex: Some(String::new()),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: None,
        classic_member_metadata: Some(ClassicMemberMetadata {
            session_timeout_ms: member.session_timeout_ms,
            supported_protocols: protocols.collect(),
            ..Default::default()
        }),
        ..Default::default()
    };
    Ok((metadata, assigned))
}

/// Sorts names of topics, and keeps each once, as for all members.
pub(in crate::group::consumer) fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names.dedup();
    names
}
