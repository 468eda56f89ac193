//! Decodes, authorizes and answers the private requests of the `ottla` commands, which are a tagged field of
//! ListPartitionReassignments and AlterPartitionReassignments (`private_api::admin_messages`).
use broker_services::required_acl_permissions::On;
use network::audit_events::truncated;
use private_api::admin_messages::{Operation, Request, Response};
use private_api::deleted_topics::TopicOperation;
use private_api::links::LinkChange;
use protocol::private_fields::ADMIN_MESSAGE;
use protocol::{ApiKey, ErrorCode, Message, TaggedField};

use super::request_context::{ControllerCall, ControllerResult};

/// The top-level fields of the response. A refusal by the controller has no error code, only its reasons in the field.
pub struct Outcome {
    pub error_code: i16,
    pub error_message: Option<String>,
    pub fields: Vec<TaggedField>,
}

/// Returns the JSON of the admin request among a request's tagged fields, if it has one.
pub fn find(fields: &[TaggedField]) -> Option<&[u8]> {
    fields.iter().find(|field| field.tag == ADMIN_MESSAGE).map(|field| &field.value[..])
}

/// Handles an admin request. `response` builds the response of the API that has carried it.
pub async fn handle<M: Message>(
    call: &ControllerCall,
    json: &[u8],
    has_topics: bool,
    response: impl FnOnce(Outcome) -> M,
) -> ControllerResult {
    let (error, error_message, answer) = match authorize(call, json).map(|()| decode(call, json, has_topics)) {
        Err(error) => (error, None, None),
        Ok(Err(reason)) => {
            let refusal = Response::Refused { reasons: vec![reason.clone()], is_retriable: false };
            (ErrorCode::InvalidRequest, Some(reason), Some(refusal))
        }
        Ok(Ok(request)) if let Err(message) = authorize_topics(call, &request) => {
            (ErrorCode::TopicAuthorizationFailed, Some(message), None)
        }
        Ok(Ok(request)) => match call.node.controller.administer(request).await {
            Ok(Response::DeletedTopics(mut listed)) => {
                listed.topics.retain(|deleted| call.may(On::Topic(&deleted.topic)));
                (ErrorCode::None, None, Some(Response::DeletedTopics(listed)))
            }
            Ok(answer) => (ErrorCode::None, None, Some(answer)),
            Err(error) => (error, None, None),
        },
    };
    let fields =
        answer.iter().map(|answer| TaggedField { tag: ADMIN_MESSAGE, value: answer.to_json().into() }).collect();
    let mut reply = call.reply(&response(Outcome { error_code: error.code(), error_message, fields }))?;
    if let (
        ErrorCode::None,
        ApiKey::AlterPartitionReassignments,
        Some(Response::Refused { .. } | Response::SchemaIdTaken { .. }),
    ) = (error, call.api_key, answer)
    {
        // The audit log must not show a refused operation as a change that was made.
        reply.errors.push(ErrorCode::PolicyViolation.code());
    }
    Ok(reply)
}

/// Checks the permission of the carrying API. A node may have only ClusterAction, which is enough for its own requests:
/// those for `/health/restartable`, of the schema registry, of repairs and of the coordinators of links.
fn authorize(call: &ControllerCall, json: &[u8]) -> Result<(), ErrorCode> {
    let is_of_node = !call.requester.was_forwarded
        && call.may_unforwarded(On::Cluster)
        && match (call.api_key, Request::from_json(json)) {
            (ApiKey::ListPartitionReassignments, Ok(Request::Preview(Operation::BeginMaintenance { .. }))) => true,
            (ApiKey::AlterPartitionReassignments, Ok(Request::Run(Operation::Registry(it)))) => it.is_of_broker(),
            (ApiKey::AlterPartitionReassignments, Ok(Request::Run(Operation::NoteGiveUp { .. }))) => true,
            (ApiKey::AlterPartitionReassignments, Ok(Request::Run(Operation::Link { change, .. }))) => {
                matches!(*change, LinkChange::Update { .. })
            }
            _ => false,
        };
    if is_of_node { Ok(()) } else { call.check(On::Cluster) }
}

/// Checks the permissions on the topics of an operation, also for its preview. ACLs go by name, so another name, like a
/// table, may show the records to other readers.
fn authorize_topics(call: &ControllerCall, request: &Request) -> Result<(), String> {
    use metadata::Operation::{Create, Delete, Read};
    let (Request::Preview(Operation::Topic(operation)) | Request::Run(Operation::Topic(operation))) = request else {
        return Ok(());
    };
    let check = |operation, topic: &str| {
        let checked = call.check_as(ApiKey::AlterPartitionReassignments, operation, On::Topic(topic));
        checked.map_err(|_| format!("This needs {operation:?} on the topic {topic:.249}."))
    };
    let create = |name: &str| if call.may_as(ApiKey::CreateTopics, On::Cluster) { Ok(()) } else { check(Create, name) };

    match operation {
        // Whoever may delete records decides whether they stay deleted.
        TopicOperation::Purge { topic, .. }
        | TopicOperation::RestoreRecords { topic, name: None, .. }
        | TopicOperation::EndRestore { topic } => check(Delete, topic),
        TopicOperation::Restore { topic, name, configs, .. }
            if topic == name && !configs.keys().any(|key| key.starts_with("ottla.table")) =>
        {
            create(name)
        }
        TopicOperation::RestoreRecords { topic, name: Some(name), .. }
        | TopicOperation::Restore { topic, name, .. } => check(Read, topic).and_then(|()| create(name)),
    }
}

fn decode(call: &ControllerCall, json: &[u8], has_topics: bool) -> Result<Request, String> {
    if has_topics {
        return Err("A request of an `ottla` command must name no topics outside of its tagged field.".to_owned());
    }
    let request = Request::from_json(json).map_err(|error| {
        format!(
            "The active controller cannot read the request: {}. If the command is of a later release, upgrade the \
             controllers.",
            truncated(&error)
        )
    })?;
    match (&request, call.api_key) {
        (Request::Run(_), ApiKey::ListPartitionReassignments) => {
            Err("ListPartitionReassignments changes nothing. Send the operation in AlterPartitionReassignments."
                .to_owned())
        }
        _ => Ok(request),
    }
}
