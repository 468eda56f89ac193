//! Handles DeleteTopics. A request may mix names and ids, and duplicates are rejected.

use std::collections::{BTreeMap, BTreeSet};

use metadata::ottla_configs::{config_record, outlives_topic};
use metadata::{Overrides, Resource};
use protocol::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use protocol::delete_topics_response::{DeletableTopicResult, DeleteTopicsResponse};
use protocol::remove_topic_record::RemoveTopicRecord;
use protocol::{ErrorCode, Uuid};
use record::TopicId;

use super::kept_topics::{self, KEPT_BYTES_MAX};
use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft, too_many_records};
use crate::controller_state::ControllerState;
use crate::mutation_quota::MutationQuota;
use crate::{links, pinned_partitions, registry_topic};

/// Converts the topic names of a request before version 6 to the layout of version 6.
pub fn delete_by_name(names: impl IntoIterator<Item = String>) -> Vec<DeleteTopicState> {
    names.into_iter().map(|name| DeleteTopicState { name: Some(name), ..Default::default() }).collect()
}

pub fn delete_refused(request: &DeleteTopicsRequest, code: ErrorCode) -> DeleteTopicsResponse {
    let mut response = ResponseBuilder::default();
    for topic in &request.topics {
        response.push(topic.name.clone(), topic.topic_id, Err(code.into()));
    }
    response.finish()
}

pub fn delete(
    state: &ControllerState,
    request: &DeleteTopicsRequest,
    quota: &MutationQuota,
) -> Decision<DeleteTopicsResponse> {
    if !state.options.defaults.delete_enabled {
        return Decision::nothing(delete_refused(request, ErrorCode::TopicDeletionDisabled));
    }
    let mut response = ResponseBuilder::default();
    let invalid = |text: &str| Err(ApiError::new(ErrorCode::InvalidRequest, text));
    let (mut names, mut ids) = (Duplicates::default(), Duplicates::default());
    for topic in &request.topics {
        match &topic.name {
            None if topic.topic_id.is_zero() => {
                response.push(None, Uuid::ZERO, invalid("Neither topic name nor id were specified."));
            }
            None => ids.add(topic.topic_id),
            Some(name) if topic.topic_id.is_zero() => names.add(name.clone()),
            Some(name) => {
                let both = invalid("You may not specify both topic name and topic id.");
                response.push(Some(name.clone()), topic.topic_id, both);
            }
        }
    }
    for name in &names.repeated {
        response.push(Some(name.clone()), Uuid::ZERO, invalid("Duplicate topic name."));
    }
    for id in &ids.repeated {
        response.push(None, *id, invalid("Duplicate topic id."));
    }

    let topics = &state.image.topics;
    let mut doomed: BTreeMap<Uuid, String> = BTreeMap::new();
    for id in &ids.single {
        match topics.by_id(TopicId(id.0)) {
            Some(topic) => drop(doomed.insert(*id, topic.name.to_string())),
            None => response.push(
                None,
                *id,
                Err(ApiError::new(ErrorCode::UnknownTopicId, "This server does not host this topic ID.")),
            ),
        }
    }
    for name in names.single {
        let Some(topic) = topics.by_name(&name) else {
            let text = "This server does not host this topic-partition.";
            let unknown = ApiError::new(ErrorCode::UnknownTopicOrPartition, text);
            response.push(Some(name), Uuid::ZERO, Err(unknown));
            continue;
        };
        let id = Uuid(topic.id.0);
        if ids.repeated.contains(&id) || doomed.contains_key(&id) {
            doomed.remove(&id);
            ids.repeated.insert(id);
            let twice = invalid("The provided topic name maps to an ID that was already supplied.");
            response.push(Some(name), id, twice);
        } else {
            doomed.insert(id, name);
        }
    }
    let mut draft = ImageDraft::of(&state.image);
    let mut room_bytes = KEPT_BYTES_MAX;
    for (id, name) in doomed {
        let topic = topics.by_id(TopicId(id.0)).expect("it was found in this image");
        let outcome = kept_topics::keep(state, topic, &mut room_bytes).and_then(|kept| {
            quota.take(topic.partitions.len())?;
            remove(state, &mut draft, topic.id, &name)?;
            kept.into_iter().for_each(|record| draft.push(record));
            Ok(())
        });
        response.push(Some(name), id, outcome);
    }
    Decision { draft, response: response.finish(), note: None }
}

fn remove(state: &ControllerState, draft: &mut ImageDraft, id: TopicId, name: &str) -> Result<(), ApiError> {
    registry_topic::check_not_owned(&state.image, name, "be deleted")?;
    links::check_not_linked(&state.image, name, "be deleted")?;
    let resource = Resource::topic(name);
    let configs = state.image.configs.of(&resource).into_iter().flat_map(Overrides::iter);
    let own: Vec<&str> = configs.map(|(name, _)| name).filter(|name| outlives_topic(name)).collect();
    if !draft.has_capacity_for(own.len() + 1) {
        return Err(too_many_records());
    }
    own.into_iter().for_each(|name| draft.push(config_record(&resource, Some(id), name, None)));
    pinned_partitions::unpin_topic(draft, id);
    links::forget_topic(draft, id);
    draft.push(RemoveTopicRecord { topic_id: Uuid(id.0), ..Default::default() });
    Ok(())
}

/// Separates the values that appear once in a request from those that are repeated.
struct Duplicates<T> {
    single: BTreeSet<T>,
    repeated: BTreeSet<T>,
}

impl<T> Default for Duplicates<T> {
    fn default() -> Self {
        Self { single: BTreeSet::new(), repeated: BTreeSet::new() }
    }
}

impl<T: Ord + Clone> Duplicates<T> {
    fn add(&mut self, item: T) {
        if self.repeated.contains(&item) || !self.single.insert(item.clone()) {
            self.single.remove(&item);
            self.repeated.insert(item);
        }
    }
}

#[derive(Default)]
struct ResponseBuilder(DeleteTopicsResponse);

impl ResponseBuilder {
    fn push(&mut self, name: Option<String>, topic_id: Uuid, outcome: Result<(), ApiError>) {
        let error = outcome.err();
        self.0.responses.push(DeletableTopicResult {
            name,
            topic_id,
            error_code: error.as_ref().map_or(ErrorCode::None, |error| error.code).code(),
            error_message: error.and_then(|error| error.message),
            ..Default::default()
        });
    }

    fn finish(self) -> DeleteTopicsResponse {
        self.0
    }
}
