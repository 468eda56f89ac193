//! Decides which topic the schema registry owns, and reserves its schema ids, so that none is given out twice even if
//! the topic loses records. The controller never reads the topic: whoever claims it has checked its records.

use metadata::schema_registry::{
    CONTEXT_BYTES_MAX, CONTEXTS_MAX, FLOOR_MAX, RECOVERY_ID_GAP, floor_record, mark_record, owner_record,
    released_record,
};
use metadata::{Resource, Topic};
use private_api::admin_messages::{Preview, RegistryOperation, Response, SchemaIdMarks};
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use record::TopicId;

use crate::admin_refusals::refused;
use crate::configs::{self, RequestOrigin};
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;
use crate::registry_topic::{self, CLEANUP_POLICY};
use crate::{links, release_gate};

const RELEASE_WARNING: &str = "Another registry does not know the ids that Ottla has reserved. It may give the id of a \
                               permanently deleted or lost schema to a new one.";

pub fn decide(state: &ControllerState, operation: &RegistryOperation) -> Decision<Response> {
    let (mut draft, mut warnings) = (ImageDraft::of(&state.image), Vec::new());
    let outcome = match operation {
        RegistryOperation::Release => {
            if let Some(owner) = state.image.operations.registry_owner() {
                draft.push(owner_record(None));
                draft.push(released_record(Some(owner)));
                warnings.push(RELEASE_WARNING.to_owned());
            }
            Ok(())
        }
        // The draft would drop the records, and an id would be granted without being stored.
        _ if state.image.is_takeover_open() => Err(refused(release_gate::OPERATIONS_ARE_HELD.to_owned())),
        RegistryOperation::Claim { topic, marks } => match state.image.topics.by_name(topic) {
            Some(topic) => claim(state, &mut draft, topic, marks),
            None => Err(refused(format!("The topic '{topic:.249}' does not exist."))),
        },
        RegistryOperation::ClaimEmpty { topic_id, leader_epoch } => find_empty(state, topic_id, *leader_epoch)
            .and_then(|topic| claim(state, &mut draft, topic, &SchemaIdMarks::new())),
        RegistryOperation::RaiseFloor { id } => raise_floor(state, &mut draft, *id),
        RegistryOperation::RaiseMarks { topic_id, marks } => {
            check_owner(state, topic_id).and_then(|()| raise_marks(&mut draft, marks))
        }
        RegistryOperation::Reserve { topic_id, context, id } => {
            check_owner(state, topic_id).and_then(|()| match state.image.operations.highest_schema_id(context) {
                highest if *id <= highest => Err(Response::SchemaIdTaken { highest }),
                _ => raise_marks(&mut draft, &[(context.clone(), *id)].into()),
            })
        }
    };
    match outcome {
        Ok(()) => {
            Decision { draft, response: Response::Accepted(Preview { warnings, ..Preview::default() }), note: None }
        }
        Err(refusal) => Decision::nothing(refusal),
    }
}

fn find<'a>(state: &'a ControllerState, topic_id: &str) -> Result<&'a Topic, Response> {
    match topic_id.parse::<TopicId>().ok().and_then(|id| state.image.topics.by_id(id)) {
        Some(topic) => Ok(topic),
        None => Err(refused(format!("There is no topic with the id {topic_id:.40}."))),
    }
}

fn check_owner(state: &ControllerState, topic_id: &str) -> Result<(), Response> {
    let topic = find(state, topic_id)?;
    match state.image.operations.registry_owner() == Some(topic.id) {
        true => Ok(()),
        false => Err(not_owned(topic)),
    }
}

fn not_owned(topic: &Topic) -> Response {
    refused(format!(
        "The schema registry does not own the topic '{}', and only reads it. Stop every other registry that writes to \
         it, and run `ottla schema claim`.",
        topic.name
    ))
}

/// Returns the topic if a broker may claim it by itself. A deposed leader's empty log proves nothing.
fn find_empty<'a>(state: &'a ControllerState, topic_id: &str, leader_epoch: i32) -> Result<&'a Topic, Response> {
    let topic = find(state, topic_id)?;
    if state.image.operations.registry_released() == Some(topic.id) {
        return Err(not_owned(topic));
    }
    if topic.partitions.find(0).is_none_or(|partition| partition.leader_epoch.value() != leader_epoch) {
        let reasons = vec![format!("The leader of the topic '{}' has changed.", topic.name)];
        return Err(Response::Refused { reasons, is_retriable: true });
    }
    Ok(topic)
}

/// Replaces the draft with one that makes the topic the owner.
fn claim(
    state: &ControllerState,
    draft: &mut ImageDraft,
    topic: &Topic,
    marks: &SchemaIdMarks,
) -> Result<(), Response> {
    let (name, mut reasons) = (&topic.name, Vec::new());
    match state.image.registry_topic() {
        Some(owner) if owner.id == topic.id => return raise_marks(draft, marks),
        Some(owner) => reasons.push(format!(
            "The schema registry already owns the topic '{}'. Run `ottla schema release` first.",
            owner.name
        )),
        None => {}
    }
    if let Some(voter) = release_gate::unregistered_voter(state).filter(|_| reasons.is_empty()) {
        let reason =
            format!("Controller {voter} has not registered. Start it, or upgrade it if it runs an older release.");
        return Err(Response::Refused { reasons: vec![reason], is_retriable: true });
    }
    reasons.extend(release_gate::check_schema_registry(state).err());
    if let Err(error) = links::check_not_linked(&state.image, name, "be the one that the schema registry writes to") {
        reasons.extend(error.message);
    }
    if topic.is_internal() {
        reasons.push(format!("The topic '{name}' is one of Kafka's internal topics. Choose another one."));
    }
    if topic.partitions.len() != 1 {
        let count = topic.partitions.len();
        reasons.push(format!("The topic '{name}' has {count} partitions. Choose a topic with exactly one."));
    }
    // The topic gets its own value of each protected config, so that no default of the brokers can change it.
    let (resource, mut missing) = (Resource::topic(name), Vec::new());
    for (key, safe) in registry_topic::safe_configs(state, topic) {
        match state.image.configs.value(&resource, key) {
            Some(value) if registry_topic::is_safe(topic, key, Some(value)) => {}
            None if key != CLEANUP_POLICY => {
                missing.push(AlterableConfig { name: key.to_owned(), value: Some(safe), ..Default::default() });
            }
            _ => reasons.push(format!("The topic '{name}' could lose schemas. Set its config {key} to {safe}.")),
        }
    }
    if !reasons.is_empty() {
        return Err(Response::Refused { reasons, is_retriable: false });
    }
    *draft = with_configs(state, name, missing)?;
    draft.push(owner_record(Some(topic.id)));
    if state.image.operations.registry_released().is_some() {
        draft.push(released_record(None));
    }

    // A failover has skipped the ids that its source may have given out, but only beyond those that the metadata knew.
    let promotion = state.image.operations.linked_topic(topic.id).and_then(|linked| linked.promotion);
    if promotion.is_some_and(|promotion| promotion.is_failover) {
        let highest = marks.values().copied().fold(0, i32::max);
        raise_floor(state, draft, highest.saturating_add(RECOVERY_ID_GAP))?;
    }
    raise_marks(draft, marks)
}

/// Sets configs as a client would, since a change of durability or of the min ISR needs further records.
fn with_configs(state: &ControllerState, topic: &str, configs: Vec<AlterableConfig>) -> Result<ImageDraft, Response> {
    let (resource_type, resource_name) = (Resource::TOPIC_TYPE, topic.to_owned());
    let resources = vec![AlterConfigsResource { resource_type, resource_name, configs, ..Default::default() }];
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    let Decision { draft, response, .. } = configs::alter_incrementally(state, &request, RequestOrigin::Broker);
    match response.responses.into_iter().find(|it| it.error_code != 0) {
        Some(failed) => Err(refused(format!(
            "The configs of the topic '{topic}' cannot be set: {}",
            failed.error_message.unwrap_or_default()
        ))),
        None => Ok(draft),
    }
}

fn raise_marks(draft: &mut ImageDraft, marks: &SchemaIdMarks) -> Result<(), Response> {
    let too_many = || {
        refused(format!(
            "The schema registry keeps the ids of at most {CONTEXTS_MAX} contexts. Use an existing context, or run \
             `ottla schema skip-ids`, which forgets the contexts whose ids are all skipped."
        ))
    };
    if marks.len() > CONTEXTS_MAX {
        return Err(too_many());
    }
    for (context, id) in marks {
        if !(1..=CONTEXT_BYTES_MAX).contains(&context.len()) {
            let length = context.len();
            return Err(refused(format!("A context's name must have 1 to {CONTEXT_BYTES_MAX} bytes, not {length}.")));
        }
        if *id > draft.image().operations.highest_schema_id(context) {
            draft.push(mark_record(context, Some(*id)));
        }
    }
    if draft.image().operations.schema_id_marks().count() > CONTEXTS_MAX { Err(too_many()) } else { Ok(()) }
}

fn raise_floor(state: &ControllerState, draft: &mut ImageDraft, id: i32) -> Result<(), Response> {
    if !(1..=FLOOR_MAX).contains(&id) {
        return Err(refused(format!("The highest id to skip must be from 1 to {FLOOR_MAX}, not {id}.")));
    }
    let stored = &state.image.operations;
    if id > stored.schema_id_floor() {
        draft.push(floor_record(id));
        let covered = stored.schema_id_marks().filter(|(_, mark)| *mark <= id);
        covered.for_each(|(context, _)| draft.push(mark_record(context, None)));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
