//! Upgrades a non-empty classic group to a consumer group when the first member joins with the consumer protocol. The
//! classic members keep their assignments, and rejoin once there is a new target assignment.

use crate::runtime::Step;
use env::collections::ColdSort;
use metadata::Image;
use planted_bugs::planted;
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

// The reasons for refusing an upgrade. All have the same error code, so only the message distinguishes them.
const BY_POLICY: &str = "online upgrade is disabled";
const NOT_CONSUMERS: &str = "the group does not use the consumer embedded protocol";
const TOO_LARGE: &str = "the group size exceeds the consumer group maximum size";
const MALFORMED: &str = "the embedded consumer protocol is malformed";
const CUSTOM_ASSIGNOR: &str = "an unsupported custom assignor is in use. Please refer to the documentation or switch to a \
     default assignor before re-attempting the upgrade";

impl GroupDraft<'_> {
    /// Builds the consumer group from a classic one. The caller must write that group's tombstone in the same batch.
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
        // As in Kafka, pending requests fail even if the upgrade then fails to decode the members. They simply rejoin.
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
        self.write_target_epoch(0); // The next assignment need not wait for the assignment interval.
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
    // A new member may not support the selected protocol, and none is selected during the first rebalance.
    let chosen = classic.protocol_name.as_deref().filter(|name| member.supports(name));
    let protocol = chosen.or_else(|| member.protocols.first().map(|protocol| protocol.name.as_str()));
    let subscription = protocol.and_then(|protocol| Subscription::read(&member.metadata(protocol), image));
    let subscription = subscription.ok_or(MALFORMED)?;
    let assigned = read_assignment(&member.assignment, image).map_err(|error| match error {
        UnreadableAssignment::HasUserData => CUSTOM_ASSIGNOR,
        UnreadableAssignment::Malformed => MALFORMED,
    })?;
    planted!(UpgradeForgetsAssignments => let assigned = Partitions::new());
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

/// Sorts and deduplicates subscribed topic names, as they are stored for all members.
pub(in crate::group::consumer) fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.cold_sort();
    names.dedup();
    names
}
