//! Applies what a link's coordinator has found at the source and in the mirrors. Each update succeeds or fails alone.
use std::collections::BTreeMap;

use env::collections::Collect;
use metadata::{Resource, ResourceType, Topic};
use private_api::links::{
    Acl, COPIED_CONFIGS, Divergence, EarlierValue, GROUP_ID_BYTES_MAX, GroupState, Link, LinkUpdate, LinkedTopic,
    PARTITIONS_MAX, Phase, REVERSAL_EPOCH_GAP, TopicShape, TopicState, TopicVersion, VerificationCause,
};
use protocol::ErrorCode;
use protocol::create_acls_request::{AclCreation, CreateAclsRequest};
use protocol::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use record::{LeaderEpoch, TopicId};

use super::change_draft::{ChangeDraft, highest_epoch};
use super::{lifecycle, past_truncations, promotion, verification};
use crate::configs::{self, RequestOrigin};
use crate::mutation_quota::MutationQuota;
use crate::{acls, topics};

/// The longest reason that a stopped topic keeps.
const REASON_CHARS_MAX: usize = 1_000;

pub(super) fn apply_all(draft: &mut ChangeDraft<'_>, version: i64, updates: &[LinkUpdate]) -> Result<(), String> {
    if draft.link()?.version != version {
        return Err(format!("The link {} has changed.", draft.name));
    }

    let creates =
        updates.iter().any(|it| matches!(it, LinkUpdate::CreateTopic { .. } | LinkUpdate::ReshapeTopic { .. }));
    let mirrored = |(topic, linked): (&std::sync::Arc<Topic>, LinkedTopic)| match linked.state {
        TopicState::Promoted => 0,
        _ => topic.partitions.len(),
    };
    let used: usize = if creates { draft.image().linked_topics().map(mirrored).sum() } else { 0 };
    let mut room = PARTITIONS_MAX.saturating_sub(used);

    for update in updates {
        let link = draft.link()?;
        let outcome = apply(draft, &link, update, &mut room);
        draft.warnings.push(outcome.err().unwrap_or_default());
    }
    Ok(())
}

fn apply(draft: &mut ChangeDraft<'_>, link: &Link, update: &LinkUpdate, room: &mut usize) -> Result<(), String> {
    match update {
        LinkUpdate::FailOverTopic { topic, truncations, point_ms } => {
            promotion::fail_over_topic(draft, link, topic, truncations, *point_ms)
        }
        LinkUpdate::EndTruncation { topic, ends, configs } => {
            promotion::end_truncation(draft, link, topic, ends)?;

            // The coordinator sends refused configs again, and then reports them.
            if !configs.is_empty() {
                let topic = TopicVersion { version: draft.version(), ..topic.clone() };
                let shape = TopicShape { partitions: 0, configs: configs.clone(), source_epoch: 0 };
                drop(reshape_topic(draft, &topic, &shape, room));
            }
            Ok(())
        }
        LinkUpdate::NotePromotionOffsets { topic, offsets, is_complete } => {
            past_truncations::remember_given_up(draft, topic, offsets, *is_complete)
        }
        LinkUpdate::EndPhase => promotion::end_phase(draft, link),
        _ if link.phase != Phase::Mirroring => Err(draft.wrong_phase(link, "follow its source")),
        LinkUpdate::CreateTopic {
            name,
            shape,
            source_id,
            replication_factor,
            is_limited,
            is_new,
            promotion_epoch,
            failover_offsets,
        } => {
            let linked = LinkedTopic {
                link: draft.name.to_owned(),
                state: if *is_new { TopicState::Mirror } else { TopicState::Copying },
                version: draft.version(),
                copy_id: draft.version(),
                since_ms: draft.state.wall_ms,
                source_id: source_id.clone(),
                source_epoch: shape.source_epoch,
                is_limited: *is_limited,
                has_skipped_start: false,
                earlier_delete_retention: None,
                is_verified: false,
                unverified: None,
                past_drills: Vec::new(),
                lost_epochs: Vec::new(),
                rewinds_uncopied_groups: false,
                promotion: None,
            };
            let id = create_topic(draft, link, name, shape, *replication_factor, linked, room)?;

            // The source would take this mirror's consumers for readers of a lost tail, if their epochs began at 0.
            let epoch = promotion_epoch.map_or(0, |epoch| epoch.saturating_sub(REVERSAL_EPOCH_GAP));
            raise_epochs(draft, id, 0, epoch);

            // Those readers may come here instead, if this cluster replaces the one that was lost.
            let divergence_at = |offset| Divergence { epoch, offset, promotion_epoch: *promotion_epoch };
            let divergences = failover_offsets.iter().map(|(index, offset)| (*index, divergence_at(*offset)));
            let records = metadata::links::divergence_records(id, &divergences.collect_map());
            records.into_iter().for_each(|record| draft.records.push(record));
            Ok(())
        }
        LinkUpdate::ReshapeTopic { topic, shape } => reshape_topic(draft, topic, shape, room),
        LinkUpdate::NoteTopicsListed => {
            // The coordinator's further updates name the same version.
            let listed = Link { has_listed_topics: true, ..link.clone() };
            draft.records.push(metadata::links::link_record(draft.name, Some(&listed)));
            Ok(())
        }
        LinkUpdate::RaiseSchemaIdFloor(id) => {
            draft.raise_schema_id_floor(*id);
            Ok(())
        }
        LinkUpdate::RaiseSharedProducerIdsEnd { end, ceiling } => lifecycle::follow_producer_ids(draft, *end, *ceiling),
        LinkUpdate::NoteCaughtUp(topic) => {
            let (topic, linked) = fetched_topic(draft, topic)?;
            let since_ms = draft.state.wall_ms;
            draft.set_topic(topic.id, LinkedTopic { state: TopicState::Mirror, since_ms, ..linked });
            Ok(())
        }
        LinkUpdate::NoteUnverified(topic) => verification::note_unverified(draft, topic, VerificationCause::Tombstones),
        LinkUpdate::NoteSourceEpochs { topic, epochs } => {
            let (topic, _) = fetched_topic(draft, topic)?;
            if let Some(index) = epochs.keys().find(|index| topic.partitions.find(**index).is_none()) {
                return Err(format!("The topic {} has no partition {index}.", topic.name));
            }
            let records = draft.image().operations.change_link_source_epochs(topic.id, epochs);
            records.into_iter().for_each(|record| draft.records.push(record));
            Ok(())
        }
        LinkUpdate::Stop { topic, reason, since_ms } => {
            let (topic, linked) = fetched_topic(draft, topic)?;
            let mut reason = reason.clone();
            reason.text = reason.text.chars().take(REASON_CHARS_MAX).collect();
            draft
                .set_topic(topic.id, LinkedTopic { state: TopicState::Stopped(reason), since_ms: *since_ms, ..linked });
            Ok(())
        }
        LinkUpdate::SetGroup { id, state } => set_group(draft, id, *state),
        _ if !link.settings.copies_acls || link.has_promoted => Err("The link copies no ACLs.".to_owned()),
        LinkUpdate::CreateAcl(acl) | LinkUpdate::DeleteAcl(acl)
            if ResourceType::of(acl.resource_type) == Some(ResourceType::Cluster) =>
        {
            Err("The ACLs of the cluster resource are local.".to_owned())
        }
        LinkUpdate::CreateAcl(acl) => create_acl(draft, acl),
        LinkUpdate::DeleteAcl(acl) => delete_acl(draft, acl),
    }
}

fn fetched_topic(
    draft: &ChangeDraft<'_>,
    wanted: &TopicVersion,
) -> Result<(std::sync::Arc<Topic>, LinkedTopic), String> {
    let (topic, linked) = draft.topic(wanted)?;
    match linked.state.is_fetched() {
        true => Ok((topic, linked)),
        false => Err(format!("The topic {} is {}.", topic.name, linked.state.name())),
    }
}

fn create_topic(
    draft: &mut ChangeDraft<'_>,
    link: &Link,
    name: &str,
    shape: &TopicShape,
    replication_factor: i16,
    linked: LinkedTopic,
    room: &mut usize,
) -> Result<TopicId, String> {
    let added = take_room(*room, shape.partitions)?;

    // Tiered storage is for topics that are not compacted, which a bucket backs up instead.
    let is_compacted = shape.configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
    let is_of_tiering = |key: &str| key == "remote.storage.enable" || key.starts_with("local.retention.");
    let local = link.settings.topic_configs.iter().filter(|(key, _)| !(is_compacted && is_of_tiering(key)));
    let configs = copied(&shape.configs).chain(local).map(|(name, value)| CreatableTopicConfig {
        name: name.clone(),
        value: Some(value.clone()),
        ..Default::default()
    });
    let wanted = CreatableTopic {
        name: name.to_owned(),
        num_partitions: shape.partitions,
        replication_factor,
        configs: configs.collect(),
        ..Default::default()
    };

    // Some running consumers stall if the id of their topic changes.
    let source_id = linked.source_id.as_ref().and_then(|id| id.parse().ok());
    let id = source_id.filter(|id| is_unused(draft, *id)).unwrap_or_else(|| draft.state.new_topic_id());
    let records = topics::creation_records(&draft.state_for_request(None), &wanted, id);
    let records = records.map_err(|error| describe(error.code.code(), error.message.as_deref()))?;

    records.into_iter().for_each(|record| draft.records.push(record));
    draft.set_topic(id, linked);
    *room -= added;
    Ok(id)
}

/// Raises the leader epochs of the new partitions, which are those from `first_index` on.
fn raise_epochs(draft: &mut ChangeDraft<'_>, id: TopicId, first_index: usize, epoch: i32) {
    let topic = draft.image().topics.by_id(id).expect("the topic was just changed").clone();
    for (index, partition) in topic.partitions.iter().skip(first_index).filter(|_| epoch > 0) {
        draft.set_leader_epoch(id, index, (**partition).clone(), LeaderEpoch(epoch));
    }
}

/// Brokers delete the logs of an id that was deleted, and the bucket may still have its records.
fn is_unused(draft: &ChangeDraft<'_>, id: TopicId) -> bool {
    let image = draft.image();
    TopicId::from_random(id.0).is_some()
        && image.topics.by_id(id).is_none()
        && image.removed.iter().all(|removed| removed != id)
        && image.operations.deleted_topic(id).is_none()
        && image.operations.kept_topic(id).is_none()
}

fn take_room(room: usize, partitions: i32) -> Result<usize, String> {
    let too_many = || format!("The links of a cluster can mirror {PARTITIONS_MAX} partitions. Exclude some topics.");
    usize::try_from(partitions).ok().filter(|added| *added <= room).ok_or_else(too_many)
}

fn copied(configs: &BTreeMap<String, String>) -> impl Iterator<Item = (&String, &String)> {
    configs.iter().filter(|(key, _)| COPIED_CONFIGS.contains(&key.as_str()))
}

fn reshape_topic(
    draft: &mut ChangeDraft<'_>,
    wanted: &TopicVersion,
    shape: &TopicShape,
    room: &mut usize,
) -> Result<(), String> {
    let (topic, linked) = fetched_topic(draft, wanted)?;
    let raised = LinkedTopic {
        source_epoch: shape.source_epoch.max(linked.source_epoch),
        earlier_delete_retention: raised_delete_retention(draft, &topic, shape).or(linked.earlier_delete_retention),
        ..linked.clone()
    };
    if raised != linked {
        // The state is unchanged, and so is its version.
        draft.records.push(metadata::links::topic_record(topic.id, Some(&raised)));
    }

    let missing = shape.partitions.saturating_sub(topic.partitions.len() as i32);
    if missing > 0 {
        let added = take_room(*room, missing)?;
        let (name, count) = (topic.name.to_string(), shape.partitions);
        let topics = vec![CreatePartitionsTopic { name, count, assignments: None, ..Default::default() }];
        let request = CreatePartitionsRequest { topics, ..Default::default() };
        let state = draft.state_for_request(Some(topic.id));
        let decision = topics::create_partitions(&state, &request, &MutationQuota::default());
        decision.response.results.iter().try_for_each(|it| check(it.error_code, it.error_message.as_deref()))?;
        draft.adopt(&decision.draft);
        raise_epochs(draft, topic.id, topic.partitions.len(), highest_epoch(&topic));
        *room -= added;
    }

    let configs = copied(&shape.configs).map(|(name, value)| AlterableConfig {
        name: name.clone(),
        value: Some(value.clone()),
        ..Default::default()
    });
    let resource = AlterConfigsResource {
        resource_type: Resource::TOPIC_TYPE,
        resource_name: topic.name.to_string(),
        configs: configs.collect(),
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let state = draft.state_for_request(Some(topic.id));
    let decision = configs::alter_incrementally(&state, &request, RequestOrigin::Broker);
    decision.response.responses.iter().try_for_each(|it| check(it.error_code, it.error_message.as_deref()))?;
    draft.adopt(&decision.draft);
    Ok(())
}

/// The topic's `delete.retention.ms`, if the source now has a higher one.
fn raised_delete_retention(draft: &ChangeDraft<'_>, topic: &Topic, shape: &TopicShape) -> Option<EarlierValue> {
    const KEY: &str = "delete.retention.ms";
    let value_ms: i64 = draft.image().configs.value(&Resource::topic(&topic.name), KEY)?.parse().ok()?;
    let wanted_ms: i64 = shape.configs.get(KEY)?.parse().ok()?;
    (wanted_ms > value_ms).then_some(EarlierValue { value_ms, until_ms: draft.state.wall_ms })
}

fn set_group(draft: &mut ChangeDraft<'_>, id: &str, state: Option<GroupState>) -> Result<(), String> {
    if id.len() > GROUP_ID_BYTES_MAX || state.is_some_and(|state| !state.is_held()) {
        return Err(format!("A link holds only groups whose ids have at most {GROUP_ID_BYTES_MAX} bytes."));
    }
    match draft.image().operations.linked_group(id) {
        Some(group) if group.link != draft.name => Err(format!("It belongs to the link {}.", group.link)),
        Some(group) if !group.state.is_held() => Err("It has been promoted.".to_owned()),
        _ => {
            draft.set_group(id, state);
            Ok(())
        }
    }
}

fn create_acl(draft: &mut ChangeDraft<'_>, acl: &Acl) -> Result<(), String> {
    let creation = AclCreation {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        resource_pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    };
    let request = CreateAclsRequest { creations: vec![creation], ..Default::default() };
    let decision = acls::create(&draft.state_for_acl_request(), &request);
    decision.response.results.iter().try_for_each(|it| check(it.error_code, it.error_message.as_deref()))?;
    draft.adopt(&decision.draft);
    Ok(())
}

fn delete_acl(draft: &mut ChangeDraft<'_>, acl: &Acl) -> Result<(), String> {
    // The code ANY would also match the ACLs of the cluster resource.
    ResourceType::of(acl.resource_type).ok_or("The ACL has no resource type.")?;
    let filter = DeleteAclsFilter {
        resource_type_filter: acl.resource_type,
        resource_name_filter: Some(acl.resource_name.clone()),
        pattern_type_filter: acl.pattern_type,
        principal_filter: Some(acl.principal.clone()),
        host_filter: Some(acl.host.clone()),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    };
    let request = DeleteAclsRequest { filters: vec![filter], ..Default::default() };
    let decision = acls::delete(&draft.state_for_acl_request(), &request);
    decision.response.filter_results.iter().try_for_each(|it| check(it.error_code, it.error_message.as_deref()))?;
    draft.adopt(&decision.draft);
    Ok(())
}

fn check(code: i16, message: Option<&str>) -> Result<(), String> {
    if code == ErrorCode::None.code() { Ok(()) } else { Err(describe(code, message)) }
}

pub(super) fn describe(code: i16, message: Option<&str>) -> String {
    let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    message.filter(|message| !message.is_empty()).unwrap_or(code.name()).to_owned()
}
